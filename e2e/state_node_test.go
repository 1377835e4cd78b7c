package e2e

import (
	"strings"
	"testing"
)

// oomScores checks that the daemons' units set OOMScoreAdjust and that the daemons run. In the lab,
// systemd is not permitted to lower the OOM score, so it must ignore the setting instead of failing
// the unit.
func oomScores(t *testing.T, w *world) {
	for host, units := range map[string][]string{"shaolin": {"etcd", "containerd"}, "emei": {"nginx"}} {
		for _, unit := range units {
			if got := w.ssh(t, host, "systemctl is-active "+unit+"; systemctl show --value -p OOMScoreAdjust "+unit); got != "active\n-999" {
				t.Errorf("%s on %s: %q", unit, host, got)
			}
		}
	}
}

// foreignManifest checks that a plan warns about another installer's static pod. It runs before
// the installation, so no kubelet reads the file.
func foreignManifest(t *testing.T, w *world) {
	const file = "/etc/kubernetes/manifests/kube-vip.yaml"
	w.ssh(t, "wudang", `mkdir -p /etc/kubernetes/manifests; printf 'kind: Pod\nmetadata:\n  name: kube-vip\n' >`+file)
	defer w.ssh(t, "wudang", "rm "+file)
	if r := w.mustRun(t, "plan", "-json", w.inventory); !strings.Contains(r.stdout, "static pod in "+file) {
		t.Errorf("the plan does not name %s: %s", file, r)
	}
}
