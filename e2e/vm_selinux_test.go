package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// TestVMSELinux runs a load balancer with a virtual IP, an etcd member and a worker on a virtual
// machine that enforces SELinux.
func TestVMSELinux(t *testing.T) {
	partOf(t, "vm")
	w := newMixedWorld(t, "e2e-vm-selinux", map[string]string{vmWorker: "trixie-vm-selinux"}, "testdata/vm-selinux.hcl", operatorPart)
	w.keepConntrackLimits(t, vmControlPlane)
	with := func(test func(*testing.T, *world)) func(*testing.T) { return func(t *testing.T) { test(t, w) } }
	tell(t, []chapter{
		{"the load balancer runs confined", with(vmConfined)},
		{"the virtual IP moves to the confined host", with(vmConfinedVIP)},
		{"a pod runs and is reachable", func(t *testing.T) { w.webAnswers(t, vmControlPlane, vmWorker) }},
		{"no denial concerns the cluster", with(vmNoDenials)},
		{"a denial is shown as the cause of a failure", with(vmProvokedDenial)},
		{"a power cut during a snapshot leaves only whole snapshots", with(vmSnapshotPowerCut)},
	})
}

func vmConfined(t *testing.T, w *world) {
	// Debian's haproxy.cfg does not work with Debian's policy. See docs/reference/selinux.md.
	w.ssh(t, vmWorker, `mkdir -Z /etc/haproxy && printf 'global\n  user haproxy\n  group haproxy\n  log /dev/log local0\n  stats socket /run/haproxy-admin.sock\n' >/etc/haproxy/haproxy.cfg`)
	w.apply(t)
	got := strings.Fields(w.ssh(t, vmWorker, "getenforce; ps -o label=,comm= -C haproxy,keepalived | cut -d: -f3 | sort -u"))
	if strings.Join(got, " ") != "Enforcing haproxy_t keepalived_t" {
		t.Errorf("the mode and the domains are %v", got)
	}
}

func vmConfinedVIP(t *testing.T, w *world) {
	w.ssh(t, "wudang", "systemctl stop keepalived")
	eventually(t, vmWait, "the API at the virtual IP", func() string {
		if r := w.kubectl(t, "--request-timeout=10s", "--server", "https://10.93.0.40:8443", "get", "--raw", "/readyz"); r.code != 0 {
			return r.String()
		}
		return ""
	})
	w.ssh(t, vmWorker, "ip -o address show to 10.93.0.40 | grep eth0")
	w.ssh(t, "wudang", "systemctl start keepalived")
}

// concernsCluster matches the denials of kinstall's files and services, and of the confined programs
// that they start.
var concernsCluster = regexp.MustCompile(`kinstall|haproxy|keepalived|etcd|kube|container|runc|cni|scontext=\w+:\w+:(?:iptables|ifconfig|mount|kmod|setfiles|semanage)_t`)

// unrelated matches the harmless denials that Debian's policy causes with any configuration: HAProxy
// and keepalived try optional files, and setsebool tries to relabel the policy store.
var unrelated = regexp.MustCompile(`comm="haproxy" .*tcontext=\w+:\w+:(?:usr|urandom_device|sysctl_vm)_t|` +
	`:keepalived_t:s0 tcontext=\w+:\w+:(?:security|ifconfig_exec|init)_t|\{ (?:getattr|relabelfrom) \} .* comm="setsebool"`)

func vmNoDenials(t *testing.T, w *world) {
	got := w.ssh(t, vmWorker, `systemctl start kinstall-repair kinstall-backup kinstall-renewal kinstall-metrics kinstall-defragment && grep -E '^type=(AVC|USER_AVC|SELINUX_ERR|DAEMON_START) ' /var/log/audit/audit.log`)
	for line := range strings.Lines(got) {
		if concernsCluster.MatchString(line) && !unrelated.MatchString(line) {
			t.Error(line)
		}
	}
	const installed = "/etc/cni /etc/containerd /etc/etcd /etc/haproxy /etc/hosts /etc/keepalived /etc/kinstall /etc/kubernetes /etc/systemd/system /opt/cni /usr/local /run/keepalived-kinstall.conf"
	if wrong := w.ssh(t, vmWorker, "restorecon -nvR "+installed+" 2>&1 | cat"); wrong != "" {
		t.Errorf("wrong labels:\n%s", wrong)
	}
}

func vmProvokedDenial(t *testing.T, w *world) {
	const denial = "SELinux denied getattr on file /etc/haproxy/kinstall-ca.crt (kubernetes_config_t) for haproxy (haproxy_t)"
	w.ssh(t, vmWorker, "chcon --reference /etc/kubernetes/pki/ca.crt /etc/haproxy/kinstall-ca.crt && ! systemctl restart haproxy")
	r := w.run(t, "apply", "-yes", w.inventory)
	fails(t, r, 1, "restorecon")
	plan, failure, _ := strings.Cut(r.stdout+r.stderr, "! host emei: ")
	if !strings.Contains(plan, denial) || !regexp.MustCompile(`cause .*`+regexp.QuoteMeta(denial)).MatchString(failure) {
		t.Errorf("the plan and the failure must name the denial: %s", r)
	}
	w.ssh(t, vmWorker, "restorecon -R /etc/haproxy")
	w.apply(t)
}
