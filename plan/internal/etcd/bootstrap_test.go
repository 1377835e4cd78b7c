package etcd_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// During a membership change, etcd keeps its quorum, and its clients always have the address of a
// working member.
func TestEtcdMembershipChangeOrder(t *testing.T) {
	a := plantest.NewCA(t)
	const (
		shaolin = "shaolin/unit:etcd.service"
		wudang  = "wudang/unit:etcd.service"
		emei    = "emei/unit:etcd.service"
		gate    = "(cluster)/gate:etcd"
		server  = "emei/staticpod:/etc/kubernetes/manifests/kube-apiserver.yaml"
	)
	one, three := []string{"shaolin"}, []string{"shaolin", "wudang", "emei"}
	for _, tt := range []struct {
		name     string
		old, new []string
		chains   [][]plan.StepID // each step waits for the previous one
	}{
		{"join", one, three, [][]plan.StepID{
			{"wudang/artifact:etcd", "(cluster)/etcd-learner:wudang"},
			{"wudang/file:/etc/etcd/bootstrap.env", "(cluster)/etcd-learner:wudang", wudang, "(cluster)/etcd-voter:wudang",
				"(cluster)/etcd-learner:emei", emei, "(cluster)/etcd-voter:emei", gate, server},
		}},
		{"leave", three, one, [][]plan.StepID{
			{server, "(cluster)/gate:apiserver/emei", "(cluster)/etcd-member:wudang/77", wudang, "wudang/file:/etc/etcd/etcd.env"},
			{"(cluster)/etcd-member:wudang/77", "(cluster)/etcd-member:emei/65", emei},
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			old, next := plantest.WithMembers(t, a, tt.old...), plantest.WithMembers(t, a, tt.new...)
			observed := plantest.Becomes(t, a, old, next)
			delta := next.Diff(observed)
			for _, p := range delta.Problems {
				t.Errorf("problem: %s: %s", p.Host, p.Summary)
			}
			steps := map[plan.StepID]plan.Step{}
			for _, item := range delta.Items {
				steps[item.Step.ID()] = *item.Step
			}
			order := plantest.Ordered(t, delta)
			for _, chain := range tt.chains {
				for i := 1; i < len(chain); i++ {
					if _, ok := steps[chain[i]]; !ok {
						t.Errorf("%s is not in the plan", chain[i])
					} else if !plantest.WaitsFor(steps, chain[i], chain[i-1], map[plan.StepID]bool{}) {
						t.Errorf("%s does not wait for %s", chain[i], chain[i-1])
					}
				}
			}
			if t.Failed() {
				t.Logf("in order:\n%s", order)
			}
		})
	}
}

// Adding or removing a member restarts no other member and writes none of its files.
func TestEtcdMembershipChangeRestartsNoOtherMember(t *testing.T) {
	a := plantest.NewCA(t)
	three := []string{"shaolin", "wudang", "emei"}
	for _, tt := range []struct{ old, new []string }{{[]string{"shaolin"}, three}, {three, []string{"shaolin"}}} {
		old, next := plantest.WithMembers(t, a, tt.old...), plantest.WithMembers(t, a, tt.new...)
		observed := plantest.Becomes(t, a, old, next)
		for _, item := range next.Diff(observed).Items {
			if strings.Contains(string(item.Step.ID()), "kinstall-etcd") { // the API server's proxy
				continue
			}
			if id := item.Step.ID(); item.Change.Changes() && id.Kind() != resource.KindEtcdBackup && strings.HasPrefix(string(id), "shaolin/") && strings.Contains(string(id), "etcd") {
				t.Errorf("%v to %v: %s %s", tt.old, tt.new, item.Change.Action, id)
			}
		}
	}
}

// A joining member starts with the member list that is current when it joins.
func TestBootstrapOfJoiningEtcdMember(t *testing.T) {
	a := plantest.NewCA(t)
	old, next := plantest.WithMembers(t, a, "shaolin"), plantest.WithMembers(t, a, "shaolin", "wudang", "emei")
	got := map[string]string{}
	for _, item := range next.Diff(plantest.Becomes(t, a, old, next)).Items {
		file, ok := item.Step.Resource.(resource.File)
		if !ok || file.Path != layout.BootstrapFile || !item.Change.Changes() {
			continue
		}
		for line := range strings.Lines(file.Content) {
			if strings.HasPrefix(line, "ETCD_INITIAL_CLUSTER") && !strings.Contains(line, "TOKEN") {
				got[item.Step.Host] += line
			}
		}
		if item.Change.Text == nil || item.Change.Text.After != file.Content {
			t.Errorf("%s: the plan shows something else than what is written", item.Step.Host)
		}
	}
	want := map[string]string{
		"wudang": `ETCD_INITIAL_CLUSTER="shaolin=https://10.88.0.11:2380,wudang=https://10.88.0.12:2380"` + "\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
		"emei":   `ETCD_INITIAL_CLUSTER="emei=https://10.88.0.13:2380,shaolin=https://10.88.0.11:2380,wudang=https://10.88.0.12:2380"` + "\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// When etcd moves to another host while a worker is down, the new member still joins. The old
// member is neither removed nor stopped until the worker is back and can receive the new list of
// etcd addresses.
func TestEtcdMemberMovesWhileWorkerIsDown(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		w.PowerCut("worker-0")
		d.Members = []string{"master-0", "master-1", "worker-1"}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		skipping := p.SkipUnreachable()
		delta := w.Diff(rt, skipping)
		if r := plantest.NewSimRun(rt, w, delta); r.Execute() || len(r.Failed) > 0 {
			rt.Fatalf("without worker-0: %v", r.Failed)
		}
		if !w.Lists("worker-1") || !w.Lists("master-2") || !w.Runs("master-2", layout.EtcdService) {
			rt.Fatalf("members: %+v", w.Etcd.Members)
		}
		if up, all := w.Voters(0); up != 4 || all != 4 {
			rt.Fatalf("%d of %d members have a vote and run", up, all)
		}
		w.RestorePower()
		w.Converge(rt, p, "")
		if w.Lists("master-2") || w.Runs("master-2", layout.EtcdService) {
			rt.Fatalf("members in the end: %+v", w.Etcd.Members)
		}
	})
}

// The hint for an installation that was interrupted before etcd had a quorum leads to a running cluster.
func TestOtherMembersAfterInterruptedBootstrap(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		d, w := plantest.Upgradable(36, 2), plantest.NewWorld(t, plantest.ModelCA())
		r := plantest.NewSimRun(rt, w, w.Diff(rt, plantest.CompileWith(t, plantest.LoadDraft(t, d), w.CA)))
		var first string
		w.Started = func(host, name string, _ *plantest.SimProcess) {
			if name == layout.EtcdService {
				first, w.Started = host, nil
				for other := range w.Hosts {
					if other != host {
						w.PowerCut(other)
					}
				}
			}
		}
		r.Execute()
		w.RestorePower()
		d.Members = []string{first}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), w.CA)
		plantest.WantOneProblem(t, p.Diff(w.Observe(p)), "its etcd was bootstrapped with the members")
		w.MoveDataAside()
		w.Converge(rt, p, "")
	})
}
