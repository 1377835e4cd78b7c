package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestEarlierVersionsEtcdProxy installs a cluster whose API servers use all etcd members. One apply
// must add the etcd proxies without a package repository, and without a lost request.
func TestEarlierVersionsEtcdProxy(t *testing.T) {
	partOf(t, "earlier")
	earlier := filepath.Join(buildEarlier(t, "91c90e71"), "kinstall")
	w := newWorld(t, "e2e-earlier", kubernetes("sick")...)
	today := w.kinstall
	w.kinstall = earlier
	w.apply(t)
	w.kinstall = today
	s := newSickWorld(t, w, localBalancer, masters, masters)
	for _, host := range s.hosts {
		w.ssh(t, host, "rm -rf /var/cache/kinstall-debs /var/lib/apt/lists/*")
	}
	lossless := func(t *testing.T) result {
		probe, began := startProbe(t, s.admin, []apiPath{s.balancer}, nil), time.Now()
		applied := w.apply(t)
		for _, r := range probe.results(began, probe.stop()) {
			if t.Log(r); len(r.failures) > 0 {
				t.Errorf("lost requests: %v", r.failures)
			}
		}
		w.unchanged(t)
		return applied
	}
	tell(t, []chapter{
		{"the proxies are added", func(t *testing.T) {
			if r := lossless(t); !strings.Contains(strings.Join(strings.Fields(r.stdout+r.stderr), " "), "to etcd through a local proxy") {
				t.Errorf("the change was not announced: %s", r)
			}
			if pids := strings.Fields(w.ssh(t, probeNode, "pidof haproxy")); len(pids) != 2 { // the master process and one worker
				t.Errorf("clients still use an old process of the load balancer: %v", pids)
			}
		}},
		{"etcd restarts behind them", func(t *testing.T) {
			w.edit(t, "dns {", "etcd {\n  args = { snapshot-count = 20000 }\n}\n\ndns {")
			lossless(t)
		}},
	})
}
