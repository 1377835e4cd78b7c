package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// machineScript prints the state that a reset must restore, one item per line. It omits the
// exceptions listed in docs/guides/uninstall.md, and state that changes by itself.
const machineScript = `export LC_ALL=C
find / -xdev \( -path /proc -o -path /sys -o -path /run -o -path /tmp -o -path /var/tmp -o -path /var/log/journal -o -path /var/log/apt -o -path /var/lib/apt -o -path /var/cache -o -path /var/lib/systemd -o -path /var/www \) -prune -o \
	! -name '*.log' ! -name 'utmp' ! -name 'wtmp' ! -name 'btmp' ! -name 'lastlog' ! -path '/var/lib/dpkg/*' ! -path '/root/.ssh/*' ! -name 'ld.so.cache' -printf 'file %y %04m %u:%g %p %l\n'
find /etc -xdev -type f ! -name ld.so.cache ! -name '*-' -exec sha256sum {} + | sed 's/^/content /'
dpkg-query -W -f 'package ${db:Status-Status} ${Package}\n'
getent passwd | sed 's/^/user /'
getent group | sed 's/^/group /'
systemctl list-unit-files --no-legend --no-pager | awk '{ print "unit", $1, $2 }'
systemctl list-units --state=failed --no-legend --plain --no-pager | awk '{ print "failed", $1 }'
ip -o link | sed 's/^[0-9]*: \([^:@]*\).*/interface \1/'
ip -o addr | awk '{ print "address", $2, $4 }'
{ ip -4 route; ip -6 route; } | sed 's/ expires [^ ]*//; s/^/route /'
for program in iptables ip6tables; do
	$program-save 2>/dev/null | grep -E '^(-A|:.* - )' | sed "s/ \[.*//; s/^/rule $program /"
done
nft list tables 2>/dev/null | grep -v -E ' (filter|nat|mangle|raw|security)$' | sed 's/^/rule nft /'
for key in net/ipv4/ip_forward net/ipv6/conf/all/forwarding fs/inotify/max_user_instances fs/inotify/max_user_watches vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/hostname; do
	echo "parameter $key $(cat /proc/sys/$key 2>/dev/null)"
done
awk '{ print "mount", $2 }' /proc/mounts | grep -v -E '^mount /(proc|sys|dev|run)(/|$)'
pgrep -a 'etcd|kube|containerd|flannel|nginx|haproxy' | sed 's/^[0-9]* /process /'`

// TestReset resets a worker and a control-plane node while the cluster keeps running, and then the
// whole cluster. Each machine must return to its state before installation.
func TestReset(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-reset", kubernetes("hosts")...)
	all := []string{"shaolin", "wudang", "emei", "huashan", "hengshan"}
	// Create a user's file that kinstall will overwrite. The reset must restore this file.
	for _, host := range all {
		w.ssh(t, host, "mkdir -p /etc/containerd && echo '# the user'\\''s own' >/etc/containerd/config.toml && chmod 0640 /etc/containerd/config.toml")
	}
	look := func(t *testing.T, host string) []string {
		t.Helper()
		return slices.Sorted(strings.SplitSeq(w.ssh(t, host, machineScript), "\n"))
	}
	before := map[string][]string{}
	for _, host := range all {
		before[host] = look(t, host)
	}
	asBefore := func(t *testing.T, hosts ...string) {
		t.Helper()
		for _, host := range hosts {
			if diff := cmp.Diff(before[host], look(t, host)); diff != "" {
				t.Errorf("%s (-before +after):\n%s", host, diff)
			}
		}
	}
	everybody, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	reset := func(t *testing.T, args ...string) {
		t.Helper()
		r := w.mustRun(t, append([]string{"reset", w.inventory, "-packages"}, args...)...)
		t.Logf("reset %s: %s", strings.Join(args, " "), r.elapsed.Round(100*time.Millisecond))
	}
	tell(t, []chapter{
		{"a cluster", func(t *testing.T) {
			w.apply(t)
			w.unchanged(t)
		}},
		{"a reset of the last control-plane nodes is refused", func(t *testing.T) {
			if r := w.run(t, "reset", w.inventory, "-yes", "-host", "shaolin,wudang,emei"); r.code != 1 || !strings.Contains(r.stderr, "would be left") {
				t.Errorf("%s", r)
			}
		}},
		{"a worker is reset", func(t *testing.T) {
			reset(t, "-host", "hengshan", "-yes")
			asBefore(t, "hengshan")
			_, rest := w.without(t, "hengshan")
			w.write(t, rest)
			w.unchanged(t)
		}},
		{"one of three control-plane nodes is reset", func(t *testing.T) {
			reset(t, "-host", "emei", "-yes")
			asBefore(t, "emei")
			_, rest := w.without(t, "emei")
			w.write(t, rest)
			w.unchanged(t)
			if nodes := w.mustKubectl(t, "get", "nodes", "-o", "name"); strings.Contains(nodes, "emei") || strings.Contains(nodes, "hengshan") {
				t.Errorf("nodes: %s", nodes)
			}
		}},
		{"both nodes join again", func(t *testing.T) {
			w.write(t, string(everybody))
			w.apply(t)
			w.unchanged(t)
		}},
		{"the cluster is reset although its API is down", func(t *testing.T) {
			for _, host := range []string{"wudang", "emei"} {
				w.ssh(t, host, "systemctl stop etcd")
			}
			if r := w.run(t, "reset", w.inventory, "-yes"); r.code != 1 || !strings.Contains(r.stderr, "-confirm") {
				t.Errorf("without its name: %s", r)
			}
			reset(t, "-confirm", "wuxia")
			asBefore(t, all...)
			if r := w.mustRun(t, "reset", w.inventory, "-confirm", "wuxia"); !strings.Contains(r.stdout, "Nothing to reset: kinstall has nothing left") {
				t.Errorf("once more: %s", r)
			}
		}},
		{"the cluster is reinstalled", func(t *testing.T) {
			w.apply(t)
			w.unchanged(t)
		}},
	})
}
