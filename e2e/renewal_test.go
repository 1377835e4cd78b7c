package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestOperationsRenewal leaves a cluster with short-lived certificates alone until those that
// kinstall issued have expired. No kinstall command runs during the renewals.
func TestOperationsRenewal(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-renewal", kubernetes("hosts")...)
	(&hostsStory{world: w, blocks: map[string]string{}}).remove(t, "hengshan")
	w.apply(t)
	w.administrator(t) // is valid for a year
	w.create(t, onEachNode("sleeper", `[sleep, "3600"]`))
	const lifetime = 10 * time.Minute
	w.edit(t, "endpoint = ", "cert_validity = \"10m\"\n  cert_renew_before = \"7m\"\n  endpoint = ")
	hosts := append([]string{"huashan"}, masters...)
	for _, host := range hosts {
		w.ssh(t, host, "find /etc/kubernetes/pki /var/lib/kubelet/pki -name '*.crt' ! -name '*ca.crt' -delete; rm -f /etc/haproxy/kinstall-etcd-client.crt")
	}
	w.apply(t)
	expiry := time.Now().Add(lifetime)

	running := []string{"huashan", "shaolin", "emei"}
	processes := func() (all []string) {
		for _, host := range running {
			all = append(all, w.ssh(t, host, "pidof etcd kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy haproxy"))
		}
		return all
	}
	before := processes()
	// renewals waits until each certificate of the hosts has been renewed three more times.
	renewals := func(t *testing.T, hosts []string) {
		t.Helper()
		since := time.Now().Unix()
		for _, host := range hosts {
			eventually(t, lifetime, "three renewals on "+host, func() string {
				time.Sleep(5 * time.Second) // polls less often
				return w.ssh(t, host, fmt.Sprintf(`cut -d ' ' -f 1 /etc/kubernetes/renewal/certificates | grep 'crt$' | while read -r file; do
					[ "$(journalctl -q -u kinstall-renewal --since @%d | grep -c "renewed $file")" -ge 3 ] || echo "$file"; done`, since))
			})
		}
	}
	// works needs every certificate: it creates a pod on the worker, and reads its log.
	works := func(t *testing.T) {
		t.Helper()
		const sleeper = "--selector=app=sleeper"
		w.mustKubectl(t, "delete", "pods", sleeper, "--field-selector=spec.nodeName=huashan", "--request-timeout=1m")
		eventually(t, time.Minute, "kubectl logs", func() string {
			pod := w.mustKubectl(t, "get", "pods", sleeper, "--field-selector=spec.nodeName=huashan", "-o", "name")
			if r := w.kubectl(t, "logs", pod); r.code != 0 {
				return r.String()
			}
			return ""
		})
		for _, host := range running {
			if rejected := w.ssh(t, host, "{ journalctl -q; cat /var/log/pods/*/*/*.log; } | grep 'certificate has expired' | tail -n 3"); rejected != "" {
				t.Errorf("%s: %s", host, rejected)
			}
		}
	}
	lossless := func(t *testing.T, during func()) {
		t.Helper()
		api := w.poll(t, "the API", addresses["emei"]+":6443", "/api/v1/namespaces/default")
		during()
		if seen := api(); len(seen.Lost) > 0 {
			t.Errorf("%s: %v", seen, seen.Lost)
		} else {
			t.Log(seen)
		}
	}
	tell(t, []chapter{
		{"three renewals restart nothing", func(t *testing.T) {
			lossless(t, func() { renewals(t, hosts) })
			works(t)
			if diff := cmp.Diff(before, processes()); diff != "" {
				t.Errorf("processes (-before +after):\n%s", diff)
			}
			w.unchanged(t)
		}},
		{"three more with a control-plane node off", func(t *testing.T) {
			if err := w.lab.Stop(t.Context(), "wudang"); err != nil {
				t.Fatal(err)
			}
			eventually(t, 2*time.Minute, "the node is NotReady", func() string {
				if r := w.kubectl(t, "get", "node", "wudang"); !strings.Contains(r.stdout, "NotReady") {
					return r.String()
				}
				return ""
			})
			lossless(t, func() {
				renewals(t, running)
				time.Sleep(time.Until(expiry))
			})
			works(t)
			if err := w.lab.Start(t.Context(), "wudang"); err != nil {
				t.Fatal(err)
			}
			w.settles(t, 3*time.Minute, "when the node is back")
		}},
	})
}
