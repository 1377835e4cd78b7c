package status_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/status"
)

// A check that could not run is never reported as a defect, and never as healthy.
func TestCheckThatCannotRunIsUnknown(t *testing.T) {
	rejected := &fact.UnknownError{Err: errors.New("remote error: tls: bad certificate")}
	for name, setup := range map[string]func(*world){
		"etcd rejects the certificate": func(w *world) {
			w.members = fact.EtcdMembers{}
			w.observed.Cluster.Put(fact.EtcdErrorKey, rejected.Error())
		},
		"the API rejects the certificate": func(w *world) {
			for _, check := range status.Checks(w.delta()) {
				w.failed[check] = rejected
			}
		},
		"a query times out": func(w *world) { w.observed.ClusterErr = errors.New("observe nodes: context deadline exceeded") },
		"one check is forbidden": func(w *world) {
			w.put(plan.Cluster, fact.KindHealth, "", fact.Health{Unchecked: []fact.Unchecked{{What: "the APIServices", Why: "forbidden"}}})
		},
		"one sshd forbids the tunnel": func(w *world) {
			w.host("master-2", func(o *plan.Observation) { o.SSH.Closed = []string{"192.168.10.12:2379"} })
			w.members.Members[1].Healthy = false
			w.failed[resource.Check{Kind: resource.CheckAPIServer, Host: "master-2"}] = rejected
		},
		"no host can be reached": func(w *world) {
			for name := range w.observed.Hosts {
				w.host(name, unreachable)
			}
			w.members, w.observed.Cluster = fact.EtcdMembers{}, fact.NewSet(fact.Host{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			setup(w)
			doc := status.New(w.delta(), w.failed)
			if doc.Well || slices.ContainsFunc(doc.Findings, func(f status.Finding) bool { return f.Severity != status.Unknown }) {
				t.Errorf("healthy: %t, findings: %v", doc.Well, doc.Findings)
			}
		})
	}
}

// The query to etcd fails, and the hosts report that their etcd units have failed. etcd is
// therefore known to be down, so the finding is critical rather than unknown.
func TestStoppedEtcdIsCritical(t *testing.T) {
	w := newWorld(t)
	w.members = fact.EtcdMembers{}
	w.observed.Cluster.Put(fact.EtcdErrorKey, "context deadline exceeded")
	for _, host := range []string{"master-1", "master-2"} {
		w.unit(host, "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "failed", UnitFileState: "enabled"})
	}
	if found := status.New(w.delta(), w.failed).Findings; found[0].Severity != status.Critical {
		t.Errorf("findings: %v", found)
	}
}
