package restore_test

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestRestoreWithMixedVersions(t *testing.T) {
	for name, c := range map[string]struct {
		others, wanted int    // minor versions
		hosts          string // the hosts with the other version
		refused        bool
	}{
		"two members are behind":         {36, 37, "master-0 master-1", false},
		"a worker was reverted too":      {36, 37, "master-0 master-1 worker-1", false},
		"a worker needs a drain":         {36, 37, "master-0 master-1 worker-0", true},
		"the upgrade has not begun":      {36, 37, "master-0 master-1 master-2 worker-0 worker-1", true},
		"a member would need to go back": {37, 36, "master-2", true},
	} {
		t.Run(name, func(t *testing.T) {
			inv := plantest.LoadDraft(t, plantest.Upgradable(c.wanted, 3))
			p := plantest.CompileWith(t, inv, plantest.ModelCA()).Restore(resource.Snapshot{SHA256: "x", Revision: 500})
			observed := plantest.Living(t, inv).Observe(p)
			other := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(c.others, 3))).Observe(p)
			for _, host := range strings.Fields(c.hosts) {
				observed.Hosts[host] = other.Hosts[host]
			}
			plantest.WentBack(observed, "worker-1")
			d := p.Diff(observed)
			if c.refused {
				plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems), "other versions than the hosts run")
				return
			}
			plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems))
			plantest.ContainsInOrder(t, plantest.ProblemsText(d.Risks), "Kubernetes 1.37.3", "without a drain")
		})
	}
}

// TestRestoreOfRevertedMajority checks that no refusal advises the apply, which is refused too.
func TestRestoreOfRevertedMajority(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(37, 3))
	inv.Etcd.Version = "3.7.5" // a rolling upgrade from 3.6.8 needs a patch release first
	p := plantest.CompileWith(t, inv, plantest.ModelCA()).Restore(resource.Snapshot{SHA256: "x", Revision: 500})
	observed := plantest.Living(t, inv).Observe(p)
	old := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3))).Observe(p)
	for _, host := range []string{"master-0", "master-1", "worker-0"} { // the upgrade never reached the worker
		observed.Hosts[host] = old.Hosts[host]
	}
	plantest.WentBack(observed, "master-0", "master-1")
	observed.Facts("master-0").Put(fact.Key{Kind: fact.KindUnit, Name: "kubelet.service"}, fact.Unit{LoadState: "loaded", ActiveState: "inactive"})
	d := p.Diff(observed)
	plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems))
	plantest.ContainsInOrder(t, plantest.ProblemsText(d.Risks), "etcd 3.7.5", "without a drain")

	// The restore is interrupted after it has replaced the data of one, two or all members.
	plantest.RestoreBegins(observed, d)
	for host := range d.RevertedMembers() {
		observed.Hosts[host] = plan.Observation{Facts: observed.Facts(host)}
	}
	for _, host := range []string{"master-0", "master-1", "master-2"} {
		observed.Facts(host).Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(inv)}, fact.EtcdData{MemberID: 98, ClusterID: 99})
		plantest.ContainsInOrder(t, plantest.ProblemsText(p.Diff(observed).Problems))
	}
}
