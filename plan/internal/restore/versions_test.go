package restore_test

import (
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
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
			reverted := observed.Hosts["worker-1"]
			reverted.Applied = time.Unix(2000, 0)
			reverted.Facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.StatePath}, fact.File{Exists: true, MTime: time.Unix(1000, 0)})
			observed.Hosts["worker-1"] = reverted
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
