package etcd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestRevertedMajority(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	revert := func(hosts ...string) *plantest.EtcdCase {
		c := plantest.NewEtcdCase(w, p)
		for _, host := range hosts {
			o := c.Hosts[host]
			o.Applied = time.Unix(2000, 0)
			o.Facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.StatePath}, fact.File{Exists: true, MTime: time.Unix(1000, 0)})
			c.Hosts[host] = o
		}
		return c
	}
	emptyThird := revert("master-0", "master-1")
	emptyThird.Wipe("master-2")
	for _, c := range []*plantest.EtcdCase{revert("master-0"), revert("master-0", "master-1", "master-2"), emptyThird} {
		plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()))
	}

	c := revert("master-0", "master-1")
	d := c.Diff(p)
	plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems), "master-0 and master-1 went back in time", "-from master-2`", "-from master-0,master-1")
	for _, f := range d.Health {
		if strings.Contains(f.Hint, "kinstall apply") {
			t.Errorf("the apply is refused, but a hint advises it: %+v", f)
		}
	}
	plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p.Restore(resource.Snapshot{SHA256: "x", Revision: 500})).Problems))

	c.Crash(`{"level":"fatal","error":"found data inconsistency with peers"}`, "master-2")
	if hint := plantest.ItemsOf(c.Diff(p))[plan.NewStepID("master-2", plan.EtcdUnit)].Change.Hint; strings.Contains(hint, "replace this member") {
		t.Errorf("the hint discards the only current data: %s", hint)
	}
}
