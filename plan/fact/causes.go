package fact

import (
	"regexp"
	"strings"
)

// A cause is a known reason why a service fails. In the hint, "$1" is replaced by the pattern's
// first submatch.
type cause struct {
	pattern *regexp.Regexp
	hint    string
}

const badValue = "the value of $1 is invalid: check args in the inventory"

// The causes are tested in order, so specific patterns come before generic ones.
var causes = []cause{
	// These match the text of Unit.Denial and Pod.Denial.
	{regexp.MustCompile(`SELinux denied the capability (?:sys_chroot|dac_override) for haproxy `),
		"Debian's SELinux policy rejects two lines of Debian's /etc/haproxy/haproxy.cfg: remove chroot, and move the stats socket to /run/haproxy-admin.sock"},
	{regexp.MustCompile(`SELinux denied [\w ]+ on (?:file|dir|lnk_file|sock_file) `),
		"the file may have the wrong SELinux label: run restorecon -Rv on its directory; see docs/reference/selinux.md"},
	{regexp.MustCompile(`SELinux denied `),
		"ausearch -m avc | audit2why shows which boolean or rule is missing; see docs/reference/selinux.md"},
	{regexp.MustCompile(`AppArmor denied `),
		"allow the access in /etc/apparmor.d/local and reload the profile with apparmor_parser -r; see docs/reference/selinux.md"},
	// inotify(7) returns ENOSPC when the watch limit is reached, and EMFILE when the instance limit
	// is reached. Their messages are "no space left on device" and "too many open files", so these
	// patterns must come before the pattern for a full disk.
	{regexp.MustCompile(`(?i)inotify[^\n]*no space left on device|failed to (?:add|allocate)[^\n]* watch[^\n]*no space left on device|inotify watch limit|max_user_watches`),
		"the kernel's limit of inotify watches is reached: raise fs.inotify.max_user_watches"},
	{regexp.MustCompile(`(?i)(?:inotify|fsnotify|allocate directory watch|create [a-z ]*watcher)[^\n]*too many open files|max_user_instances`),
		"the kernel's limit of inotify instances is reached: raise fs.inotify.max_user_instances (each kubelet and container runtime on the kernel uses some)"},
	{regexp.MustCompile(`(?i)database space exceeded|alarm:NOSPACE`),
		"etcd's database has reached its quota: `kinstall plan` shows how to free space"},
	{regexp.MustCompile(`failed to find plugin "([^"]+)" in path`),
		"a file in the node's /etc/cni/net.d requires the plugin $1: if another network left the file there, move it away; the runtime uses the first file by name"},
	{MissingLayers,
		"image layers were deleted on the node: `kinstall apply` makes containerd unpack them again. If the plan has no such step, see docs/guides/status.md#deleted-image-layers"},
	{regexp.MustCompile(`plugin/loop: Loop`),
		"the host's DNS server is the host itself (/etc/resolv.conf), so CoreDNS forwards queries to itself: list the upstream servers in the inventory, dns { upstreams = [\"ADDRESS\"] }"},
	{regexp.MustCompile(`^DiskPressure: `),
		"free up disk space for the kubelet and the container runtime (df -h /var/lib/kubelet /var/lib/containerd); the node accepts pods again a few minutes later"},
	{regexp.MustCompile(`^(?:Memory|PID)Pressure: `),
		"a process on the node uses too much memory or too many PIDs: find it with top; the node accepts pods again a few minutes later"},
	{regexp.MustCompile(`(?i)no space left on device|disk quota exceeded`),
		"a disk is full: find it with df -h and df -i"},
	{regexp.MustCompile(`(?i)(?:listen|bind)\b[^\n]*?:(\d{1,5})\b[^\n]*address already in use`),
		"port $1 is taken by another program: find it with ss -lntup 'sport = :$1'"},
	{regexp.MustCompile(`(?i)cannot bind socket \(address already in use\) for \[[^\n\]]*:(\d{1,5})\]`),
		"port $1 is taken by another program: find it with ss -lntup 'sport = :$1'"},
	{regexp.MustCompile(`(?i)address already in use`),
		"a port is taken by another program: find it with ss -lntup"},
	{regexp.MustCompile(`(?i)bind\b[^\n]*cannot assign requested address`),
		"the host does not have the address that the process must listen on: compare `ip addr` with the inventory"},
	{regexp.MustCompile(`bind\(\) to \S+?:(\d{1,5}) failed \(13: Permission denied\)`),
		"permission denied for port $1: check `port` in the inventory's load_balancer block, and AppArmor or SELinux"},
	{regexp.MustCompile(`cannot bind socket \(Permission denied\) for \[[^\n\]]*:(\d{1,5})\]`),
		"permission denied for port $1: check `port` in the inventory's load_balancer block, and AppArmor or SELinux"},
	{regexp.MustCompile(`invalid port in "([^"]*)"`),
		"$1 has no port between 1 and 65535: check `port` in the inventory's load_balancer block"},
	{regexp.MustCompile(`(?i)certificate has expired or is not yet valid: current time \S+ is before`),
		"a certificate is not valid yet, so a clock is wrong: compare the hosts' clocks (timedatectl)"},
	{regexp.MustCompile(`(?i)certificate has expired or is not yet valid|certificate is not yet valid|certificate has expired`),
		"a certificate has expired, or a clock is wrong: compare the hosts' clocks (timedatectl); apply renews the certificates that kinstall issued"},
	{regexp.MustCompile(`(?i)oom-kill|oomkilled|out of memory|cannot allocate memory|exit code 137\b|status=137\b|exit status 137\b`),
		"the host is out of memory, or the process's memory limit is too low: check free -m, and the kernel log with journalctl -k"},
	{regexp.MustCompile(`ErrImageNeverPull|is not present with pull policy of Never`),
		"the container's image is not on the host: another apply imports it again"},
	{regexp.MustCompile(`ImagePullBackOff|ErrImagePull|failed to pull (?:and unpack )?image`),
		"the container's image can't be pulled: check its name, the registry and the mirrors in the inventory"},
	{regexp.MustCompile(`(?:unknown (?:shorthand )?flag:|flag provided but not defined:|unrecognized option) ["']?(-[\w-]*)`),
		"this version does not support $1: check args in the inventory"},
	{regexp.MustCompile(`unrecognized feature gate: (\w+)`),
		"this version does not support the feature gate $1: check the inventory"},
	{regexp.MustCompile(`invalid (?:value|argument) \\?"[^\n]*?\\?" for (?:flag )?(?:\\?"-\w, |\\?")?(-[\w-]+|ETCD_\w+)`), badValue},
	{regexp.MustCompile(`--election-timeout\[\d+ms\] (?:should be|is too long)`),
		"etcd requires an election-timeout of at least five times heartbeat-interval, and at most 50 s: check both in args in the inventory"},
	{regexp.MustCompile(`(?:unknown |error parsing )(auto-compaction-mode|CompactionRetention)\b`), badValue},
	{regexp.MustCompile(`cannot (?:unmarshal|decode) [^\n]*? into (?:Go )?struct field ([\w.]+) of type`),
		"$1 has a value of the wrong type: check the inventory"},
	{regexp.MustCompile(`([A-Za-z][\w.]*(?:\[\d+\])?): (?:Invalid|Unsupported) value: `),
		"the value of $1 is invalid: check the inventory"},
	{regexp.MustCompile(`time: (?:invalid|missing unit in|unknown unit [^\n]*? in) duration [\\"]*([^\\"\s]+)`),
		"$1 is not a duration like 10s or 5m: check the inventory"},
	{regexp.MustCompile(`not a valid logrus Level: [\\"]*([^\\"\s]+)`),
		"containerd has no log level $1: check the inventory"},
	{regexp.MustCompile(`failed to (?:unmarshal|load) TOML`),
		"containerd rejects its configuration: check its settings in the inventory"},
	{regexp.MustCompile(`(?:unknown directive|unknown field|unknown keys? in [^\n]*?:?) "?([\w.-]+)`),
		"this version does not support the setting $1: check the inventory"},
	{regexp.MustCompile(`running with swap on is not supported`),
		"the kubelet does not run with swap on: set swap to \"off\" in the inventory's preparation block, or allow swap in the kubelet's settings"},
	{regexp.MustCompile(`(?i)exec format error`),
		"the program was built for another architecture"},
	{regexp.MustCompile(`(?i)failed to (?:locate|execute|exec) (?:executable|command|binary)? ?(\S+): no such file`),
		"the program $1 is missing: another apply reinstalls it"},
	{regexp.MustCompile(`203/EXEC`),
		"the program can't be executed: check that it exists, is executable, and is built for this architecture"},
	{regexp.MustCompile(`(?i)(?:open|stat|mkdir|unlink|read|write|lstat|chmod|access) (/[^\s:"']+): (?:permission denied|operation not permitted)`),
		"permission denied for $1: check its owner and mode, and AppArmor or SELinux"},
	{regexp.MustCompile(`(?i)permission denied`),
		"permission denied: check file owners and modes, and AppArmor or SELinux"},
	{regexp.MustCompile(`(?i)(?:open|stat|lstat|load|read|access)[^\n]*?[ "'](/[^\s:"']+)["']?:? (?:failed \(2: )?no such file or directory`),
		"$1 is missing"},
	{regexp.MustCompile(`(?i)no such file or directory`),
		"a file is missing"},
}

// Hint returns the likely cause of a failure and its fix, given a log or an error message. It
// returns "" if no known cause matches. If a pattern matches several times, the last match is used.
func Hint(text string) string {
	for _, c := range causes {
		all := c.pattern.FindAllStringSubmatch(text, -1)
		if len(all) == 0 {
			continue
		}
		found := ""
		if last := all[len(all)-1]; len(last) > 1 {
			found = last[1]
		}
		return strings.ReplaceAll(c.hint, "$1", found)
	}
	return ""
}
