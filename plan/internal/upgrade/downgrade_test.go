package upgrade_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Every test inventory can return to the previous minor version. The simulation checks the version
// skew policy after each step.
func TestUpgradeEdgesOfDowngrade(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	for name, inv := range plantest.Variants(t) {
		if !inv.Kubernetes() || inv.Network.Kind == inventory.NetworkExternal {
			continue
		}
		t.Run(name, func(t *testing.T) {
			w := plantest.Living(t, inv)
			inv.Cluster.Version = fmt.Sprintf("1.%d.0", inventory.MinorsBetween("1.0.0", inv.Cluster.Version)-1)
			p := plantest.CompileWith(t, inv, plantest.ModelCA())
			if left := plantest.Cycle(p.Diff(w.Observe(p)).Graph()); len(left) > 0 {
				t.Fatalf("these wait for each other: %v", left)
			}
			w.Install(p)
			for at, version := range w.Versions() {
				if version != inv.Cluster.Version {
					t.Errorf("%s is %s", at, version)
				}
			}
		})
	}
}

// A downgrade can be killed at any point, and can also begin in the middle of an upgrade.
func TestUpgradeInterruptedAndUndone(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	plantest.Seeded(t)
	older, newer := plantest.CompileWith(t, plantest.LoadDraft(t, plantest.Upgradable(35, 4)), plantest.ModelCA()), plantest.CompileWith(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3)), plantest.ModelCA())
	rapid.Check(t, func(rt *rapid.T) {
		w := plantest.NewWorld(t, plantest.ModelCA())
		w.Install(older)
		for _, p := range []*plan.Plan{newer, older, older} {
			r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
			r.Faults = map[int]string{rapid.IntRange(1, 200).Draw(rt, "moment"): plantest.Crash}
			r.Execute()
			w.ComeUp()
		}
		w.Converge(rt, older, "")
		for at, version := range w.Versions() {
			if version != "1.35.4" {
				rt.Fatalf("%s is %s", at, version)
			}
		}
	})
}

// A downgrade was killed while a kubelet restarted its static pods. They run again before their own
// updates, so these must wait for the other members, and must drain the API server.
func TestResumedDowngradeExpectsStaticPodsBack(t *testing.T) {
	w, p := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3))), plantest.CompileWith(t, plantest.LoadDraft(t, plantest.Upgradable(35, 4)), plantest.ModelCA())
	observed := w.Observe(p)
	observed.Facts("master-0").Put(fact.Key{Kind: fact.KindStaticPod, Name: layout.APIServerPod}, fact.Pod{})
	turns := p.Diff(observed).Turns
	i := slices.IndexFunc(turns, func(turn plan.Turn) bool {
		return turn.Step == plan.NewStepID("master-0", layout.PodID(layout.APIServerPod))
	})
	if i < 0 || turns[i].Down {
		t.Errorf("the API server has no rolling update, or counts as down: %d in %+v", i, turns)
	}
}

func TestDowngradeIsRefused(t *testing.T) {
	compiled := func(d plantest.Draft) *plan.Plan {
		return plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
	}
	uses := func(use fact.AdditionUse) func(*plantest.World) {
		return func(w *plantest.World) { w.Additions.Uses = []fact.AdditionUse{use} }
	}
	back, grown := compiled(plantest.Upgradable(35, 4)), plantest.Upgradable(35, 4)
	grown.Workers++
	incompatible := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	incompatible.APIServer.Args = map[string]string{"min-compatibility-version": "kube=1.36"}
	for _, c := range []struct {
		want  string // the code, and a part of the summary
		plan  *plan.Plan
		found func(*plantest.World)
	}{
		{"", back.Limit([]string{"worker-0"}), nil},
		{"kubernetes-downgrade only one minor version", compiled(plantest.Upgradable(34, 2)), nil},
		{"kubernetes-downgrade has run Kubernetes 1.36.3", compiled(plantest.Upgradable(34, 2)), func(w *plantest.World) { w.Install(back); w.Install(back) }},
		{"kubernetes-downgrade min-compatibility-version", back, func(w *plantest.World) { w.Install(plantest.CompileWith(t, incompatible, plantest.ModelCA())) }},
		{"upgrade-limit worker-1", back.Limit([]string{"master-0", "master-1", "master-2", "worker-0"}), nil},
		{"downgrade-conflict adding", compiled(grown), nil},
		{"downgrade-unchecked timeout", back, func(w *plantest.World) { w.Additions.Err = "timeout" }},
		{"downgrade-unreadable Workload a/b", back, uses(fact.AdditionUse{Object: "Workload a/b"})},
		{"downgrade-drops-fields Pod a/b (spec.new)", back, uses(fact.AdditionUse{Object: "Pod a/b", Field: "spec.new"})},
	} {
		w := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3)))
		if c.found != nil {
			c.found(w)
		}
		d := c.plan.Diff(w.Observe(c.plan))
		found := d.Problems
		for _, change := range d.Destructive() {
			if strings.HasPrefix(change.Code, "downgrade") {
				found = append(found, plan.Problem{Code: change.Code, Summary: change.Summary})
			}
		}
		code, text, _ := strings.Cut(c.want, " ")
		if slices.ContainsFunc(found, func(p plan.Problem) bool { return p.Code == code && strings.Contains(p.Summary, text) }) != (code != "") || code == "" && len(found) > 0 {
			t.Errorf("want %q, got %v", c.want, found)
		}
	}
}

func TestDowngradeNamesGatedFields(t *testing.T) {
	const gate, field = "ClusterTrustBundleProjection", "spec.template.spec.volumes.*.projected.sources.*.clusterTrustBundle"
	w := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(37, 3)))
	w.Additions.Uses = []fact.AdditionUse{{Object: "Deployment a/b", Field: field}}
	for _, c := range []struct {
		gates map[string]string
		flag  string
		want  bool
	}{
		{nil, "", true},
		{map[string]string{gate: "true"}, "", false},
		{nil, "NodeSwap=true, " + gate + "=True", false},
		{map[string]string{gate: "true"}, gate + "=false", true},
		{map[string]string{"AllAlpha": "true"}, "", true},
		{map[string]string{"AllBeta": "true"}, "", false},
		{map[string]string{"AllBeta": "true", gate: "false"}, "", true},
	} {
		inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
		inv.Cluster.FeatureGates, inv.APIServer.Args = c.gates, map[string]string{"feature-gates": c.flag}
		p := plantest.CompileWith(t, inv, plantest.ModelCA())
		observed := w.Observe(p)
		queried := func(line string) bool {
			return slices.ContainsFunc(p.LaterQueries(observed), func(q fact.Query) bool { return slices.Contains(q.Args, line) })
		}
		if got := queried("field apps/v1 Deployment " + field); got != c.want {
			t.Errorf("%+v: the field is queried: %t", c, got)
		}
		if c.gates == nil && !queried("field apps/v1 StatefulSet spec.updateStrategy.rollingUpdate.maxUnavailable 1") {
			t.Errorf("%+v: the query lacks the default of maxUnavailable", c)
		}
		if changes := p.Diff(observed).Destructive(); c.want && !slices.ContainsFunc(changes, func(change plan.DestructiveChange) bool {
			return change.Code == "downgrade-drops-fields" && strings.Contains(change.Summary, "Deployment a/b ("+field+" needs "+gate+")")
		}) {
			t.Errorf("%+v: got %q", c, changes)
		}
	}
}

func TestUpgradeSaysWhetherItCanBeUndone(t *testing.T) {
	for want, edit := range map[string]func(*inventory.Inventory){
		`set version = "1.35.4" again`:     func(*inventory.Inventory) {},
		"1.35 does not support etcd 3.7.5": func(inv *inventory.Inventory) { inv.Etcd.Version = "3.7.5" },
		"args sets min-compatibility-version": func(inv *inventory.Inventory) {
			inv.APIServer.Args = map[string]string{"min-compatibility-version": "1.36"}
		},
	} {
		inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
		edit(inv)
		p := plantest.CompileWith(t, inv, plantest.ModelCA())
		undo := p.Diff(plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(35, 4))).Observe(p)).Upgrade.Undo
		if !strings.Contains(undo.Text, want) || undo.Possible != strings.HasPrefix(want, "set") {
			t.Errorf("want %q, got %+v", want, undo)
		}
	}
}

// Only a plan that evicts pods reads the pods of the whole cluster.
func TestPlacementIsReadOnlyForDrains(t *testing.T) {
	w := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(35, 4)))
	undrained := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	undrained.Rollout.Drain = false
	for inv, want := range map[*inventory.Inventory]bool{plantest.LoadDraft(t, plantest.Upgradable(35, 4)): false, plantest.LoadDraft(t, plantest.Upgradable(35, 5)): false, undrained: false, plantest.LoadDraft(t, plantest.Upgradable(36, 3)): true} {
		p := plantest.CompileWith(t, inv, plantest.ModelCA())
		if got := slices.ContainsFunc(p.LaterQueries(w.Observe(p)), func(q fact.Query) bool { return q.Kind == fact.KindPlacement }); got != want {
			t.Errorf("%s with drain = %t: got %t", inv.Cluster.Version, inv.Rollout.Drain, got)
		}
	}
}
