package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
)

// hostLeftovers lists the leftovers that the test creates on machines before an installation. Each
// entry includes the problem that the plan must report.
var hostLeftovers = []struct {
	host, command, problem string
}{
	{"shaolin", `mkdir -p /var/lib/etcd/member/wal`,
		"has leftover etcd data in /var/lib/etcd/member, which the new cluster would start with"},
	{"wudang", `mkdir -p /etc/kubernetes/manifests; printf 'apiVersion: v1\nkind: Pod\nmetadata:\n  name: etcd\n' >/etc/kubernetes/manifests/etcd.yaml`,
		"the kubelet would start a duplicate control-plane pod from /etc/kubernetes/manifests/etcd.yaml"},
	{"shaolin", `chattr +i /etc/passwd /etc/hosts`,
		"chattr protects /etc/hosts and /etc/passwd from changes, even by root"},
	{"wudang", `sed -i '1i 10.88.0.99 kubernetes.default.svc old-api' /etc/hosts`,
		"its /etc/hosts maps the cluster's endpoint kubernetes.default.svc to 10.88.0.99 instead of 10.88.0.13"},
	{"wudang", `iptables-legacy -P FORWARD DROP`,
		"the chain FORWARD of its iptables-legacy drops forwarded packets, including pod traffic"},
	{"emei", `nft 'table inet filter { chain forward { type filter hook forward priority 0; policy drop; ct state established,related accept; }; }'`,
		"the chain inet filter forward of its nftables drops forwarded packets, including pod traffic"},
	{"wudang", `mkdir -p /etc/modprobe.d; echo 'install overlay /bin/true' >/etc/modprobe.d/hardening.conf`,
		"/etc/modprobe.d/hardening.conf prevents loading the kernel module overlay, which containers need: install overlay /bin/true"},
	{"emei", `mkdir -p /var/lib/data/kubelet; ln -s data/kubelet /var/lib/kubelet`,
		"directory:/var/lib/kubelet: /var/lib/kubelet: expected a directory, found a link to data/kubelet; remove the link, and bind-mount the target there instead (`mount --bind`, and a line in /etc/fstab)"},
	{"emei", `mkdir -p /opt/cni; mount -t tmpfs -o noexec tmpfs /opt/cni`,
		"/opt/cni, which contains /opt/cni/bin, is mounted with noexec, so binaries and containers can't run from it"},
	{"huashan", `mkdir -p /etc/cni/net.d; printf '{"cniVersion":"0.3.1","name":"old","plugins":[{"type":"calico"}]}\n' >/etc/cni/net.d/10-calico.conflist`,
		"pods would use the CNI configuration /etc/cni/net.d/10-calico.conflist, whose name sorts before kinstall's file"},
	{"huashan", `mkdir -p /usr/lib/systemd/system/kubelet.service.d; printf '[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --config=/var/lib/kubelet/config.yaml\n' >/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf`,
		"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf overrides ExecStart of kinstall's kubelet.service"},
	{"huashan", `ip route delete default`,
		"has no route to the service network 10.96.0.0/12: it has no default route"},
	{"huashan", `mkdir -p /var/lib/kubelet; echo '{"policyName":"static","defaultCpuSet":"","checksum":1}' >/var/lib/kubelet/cpu_manager_state`,
		`an earlier kubelet used the cpuManagerPolicy "static"; its checkpoint /var/lib/kubelet/cpu_manager_state would keep the new kubelet ("none") from starting`},
	{"huashan", `nft 'table inet hostfw { chain input { type filter hook input priority 0; policy drop; ct state established,related accept; iif "lo" accept; meta l4proto { icmp, ipv6-icmp } accept; tcp dport 22 accept; }; }'`,
		"is behind a firewall: other hosts can't connect to port 10250 (the kubelet)"},
}

// earlierLife checks that the plan reports each leftover, together with a command that removes it.
// After those commands have run, no problem may remain.
func earlierLife(t *testing.T, w *world) {
	var want []string
	for _, leftover := range hostLeftovers {
		w.ssh(t, leftover.host, leftover.command)
		want = append(want, leftover.host+": "+leftover.problem)
	}
	var got []string
	problems := w.problems(t)
	for _, p := range problems {
		got = append(got, p.Host+": "+p.Summary)
	}
	slices.Sort(want)
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("preflight problems (-want +got):\n%s", diff)
	}
	if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 {
		t.Fatalf("apply started despite preflight problems: %s", r)
	}
	for _, p := range problems {
		if _, commands, ok := strings.Cut(p.Hint, "\n"); ok {
			w.ssh(t, p.Host, commands)
		}
	}
	// The plan suggests no complete command for these two leftovers.
	w.ssh(t, "huashan", "nft delete table inet hostfw")
	w.ssh(t, "emei", "rm /var/lib/kubelet; mkdir /var/lib/kubelet")
	if problems := w.problems(t); len(problems) > 0 {
		t.Fatalf("after the plan's own commands: %+v", problems)
	}
	w.ssh(t, "emei", "umount /opt/cni") // unmount the test's tmpfs, because a later power cut would lose its files
}

// problems returns the problems that a plan reports.
func (w *world) problems(t *testing.T) []plan.Problem {
	t.Helper()
	r := w.run(t, "plan", "-json", w.inventory)
	var doc struct {
		Problems []plan.Problem `json:"problems"`
	}
	if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
		t.Fatalf("%v: %s", err, r)
	}
	return doc.Problems
}
