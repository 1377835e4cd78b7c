package etcd_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

func wentBack(c *plantest.EtcdCase, hosts ...string) *plantest.EtcdCase {
	plantest.WentBack(c.Observed, hosts...)
	return c
}

func TestRevertedMajority(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	revert := func(hosts ...string) *plantest.EtcdCase {
		return wentBack(plantest.NewEtcdCase(w, p), hosts...)
	}
	emptyThird := revert("master-0", "master-1")
	emptyThird.Wipe("master-2")
	for _, c := range []*plantest.EtcdCase{revert("master-0"), revert("master-0", "master-1", "master-2"), emptyThird} {
		plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()))
	}

	c := revert("master-0", "master-1")
	d := c.Diff(p)
	plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems), "master-0 and master-1 went back in time", "`systemctl stop etcd` on master-2", "-from master-2`", "-from master-0,master-1")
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

func TestUnfinishedRestore(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	restore := p.Restore(resource.Snapshot{SHA256: "x", Revision: 500, Path: "a.backup"})
	c := plantest.NewEtcdCase(w, p)
	record := plantest.RestoreBegins(c.Observed, c.Diff(restore))
	plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).Problems)) // no data was replaced
	c.Facts("master-1").Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(inv)}, fact.EtcdData{MemberID: 1, ClusterID: record.ClusterID})
	plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()), "has not finished", " a.backup`", "-from master-1`")
	if resumed := plantest.RestoreBegins(c.Observed, c.Diff(restore)); resumed.ClusterID != record.ClusterID {
		t.Errorf("the restore %+v starts over as %+v", record, resumed)
	}

	c = plantest.NewEtcdCase(w, p) // a colleague has no evidence of the revert
	plantest.RestoreBegins(c.Observed, wentBack(plantest.NewEtcdCase(w, p), "master-0", "master-1").Diff(restore))
	plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()), "has not finished")
}

// Earlier versions recorded such a restore only on the workstation.
func TestRevertedMajorityAfterFailedRestore(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	restore := wentBack(plantest.NewEtcdCase(w, p), "master-0", "master-1").Diff(p.Restore(resource.Snapshot{SHA256: "x", Revision: 500}))
	c := plantest.NewEtcdCase(w, p) // the restore has rewritten the state files
	for host, id := range restore.RevertedMembers() {
		o := c.Hosts[host]
		o.RevertedClusterID = id
		c.Hosts[host] = o
	}
	plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()), "Resume the restore")

	replaceData := func(host string) {
		data, _ := c.Facts(host).EtcdData(layout.LogDirectory(inv))
		data.ClusterID++
		c.Facts(host).Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(inv)}, data)
	}
	replaceData("master-0")
	plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()), "Resume the restore")

	replaceData("master-1") // a colleague finishes the restore
	replaceData("master-2")
	if text := plantest.ProblemsText(c.Diff(p).EtcdDataProblems()); strings.Contains(text, "do not replace") {
		t.Errorf("the restored members still count as reverted: %s", text)
	}
}

func TestRevertedMajorityWithLimit(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, all := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	for _, limit := range [][]string{{"master-0"}, {"master-2"}, {"master-0", "master-1"}} {
		p := all.Limit(limit)
		if !slices.ContainsFunc(p.ElsewhereQueries("master-1"), func(q fact.Query) bool { return q.Name == fact.StatePath }) {
			t.Error("no query for the state file of an excluded member")
		}
		c := wentBack(plantest.NewEtcdCase(w, p), "master-0", "master-1")
		plantest.ContainsInOrder(t, plantest.ProblemsText(c.Diff(p).EtcdDataProblems()), "can outvote master-2")
		plantest.ContainsInOrder(t, plantest.ProblemsText(wentBack(c, "master-2").Diff(p).EtcdDataProblems()))
	}
}

func TestLimitReadsTheCAOfSeparateMembers(t *testing.T) {
	draft := plantest.Upgradable(36, 3)
	draft.Members = []string{"master-0", "worker-0", "worker-1"}
	p := plan.PKIPlan(plantest.LoadDraft(t, draft), plantest.ModelCA())
	if !slices.ContainsFunc(p.ElsewhereQueries("worker-1"), func(q fact.Query) bool { return q.Name == layout.EtcdCAFile && q.Content }) {
		t.Error("no query for the etcd CA of an excluded member")
	}
}

// TestMemberBetweenCrashes observes a crashing member while its unit shows no failure.
func TestMemberBetweenCrashes(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	for name, state := range map[string]struct {
		edit func(*fact.Unit)
		want resource.Action
	}{
		"before a later start": {func(u *fact.Unit) {
			u.ActiveState, u.SubState, u.Started, u.NRestarts = "activating", "start-pre", "", 7
		}, resource.Create},
		"in the first start": {func(u *fact.Unit) { u.ActiveState, u.SubState = "activating", "start" }, resource.Verify},
		"after one restart":  {func(u *fact.Unit) { u.NRestarts, u.Age = 1, time.Second }, resource.Verify},
	} {
		c := plantest.NewEtcdCase(w, p)
		unit, _ := c.Facts("master-0").Unit("etcd.service")
		state.edit(&unit)
		c.Crash("", "master-0")
		c.Facts("master-0").Put(fact.Key{Kind: fact.KindUnit, Name: "etcd.service"}, unit)
		if got := plantest.ItemsOf(c.Diff(p))[plan.NewStepID("master-0", plan.EtcdUnit)].Change.Action; got != state.want {
			t.Errorf("%s: the action is %s, want %s", name, got, state.want)
		}
	}
}
