package apply_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// changedHosts returns the hosts on which a delta changes something.
func changedHosts(d *plan.Delta) []string {
	hosts := map[string]bool{}
	for _, item := range d.Items {
		if item.Step.Host != plan.Operator && item.Change.Changes() {
			hosts[item.Step.Host] = true
		}
	}
	return slices.Sorted(maps.Keys(hosts))
}

// A worker that is down blocks nothing. All other hosts converge, and the worker catches up when it
// is back.
func TestSkipUnreachableWorker(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		w.PowerCut("worker-0")
		d.Args, d.Labels = map[string]string{"etcd": "2", "api_server": "3", "kubelet": "2"}, map[int]string{0: "north", 1: "south"}
		d.Kubernetes++
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())

		if plain := p.Diff(w.Observe(p)); !plain.Blocked() {
			rt.Fatal("the plan skips an unreachable host without -skip-unreachable")
		} else if !slices.ContainsFunc(plain.Graph(), func(n plan.Node) bool { return n.Blocked }) {
			rt.Fatal("nothing waits for worker-0: the story shows nothing")
		}

		delta := p.SkipUnreachable().Diff(w.Observe(p))
		if len(delta.Problems) > 0 || delta.Blocked() {
			rt.Fatalf("problems: %v", delta.Problems)
		}
		if diff := cmp.Diff([]string{"worker-0"}, delta.Skipped()); diff != "" {
			rt.Fatalf("left for later (-want +got):\n%s", diff)
		}
		for _, n := range delta.Graph() {
			if n.Blocked {
				rt.Errorf("%s is not begun", n.Items[0].Step.ID())
			}
		}
		var later []string
		for _, l := range delta.Later {
			later = append(later, fmt.Sprintf("%s: %s", l.Item.Step.ID(), l.Reason))
		}
		if diff := cmp.Diff([]string{"(cluster)/node:worker-0: worker-0 can't be reached"}, later); diff != "" {
			rt.Errorf("left for later (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff([]string{plan.Cluster, "master-0", "master-1", "master-2", "worker-1"}, changedHosts(delta)); diff != "" {
			rt.Errorf("changed (-want +got):\n%s", diff)
		}
		r := plantest.NewSimRun(rt, w, delta)
		r.Execute()
		r.Finished()
		if len(r.Failed) > 0 {
			rt.Fatalf("failed: %v", r.Failed)
		}
		if left := plantest.Changes(p.SkipUnreachable().Diff(w.Observe(p))); len(left) > 0 {
			rt.Fatalf("left on hosts that can be reached: %v", left)
		}

		w.RestorePower()
		back := w.Diff(rt, p)
		if diff := cmp.Diff([]string{plan.Cluster, "worker-0"}, changedHosts(back)); diff != "" {
			rt.Errorf("changed when it is back (-want +got):\n%s\n%v", diff, plantest.Changes(back))
		}
		w.Converge(rt, p, "")
	})
}

// While a control-plane node is down, a service on the other nodes is not restarted if the restart
// needs that node to take over. The steps that depend on such a restart are postponed too.
// Unrelated changes are applied.
func TestSkipUnreachableControlPlaneNode(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		w.PowerCut("master-1")
		d.Args, d.Labels = map[string]string{"etcd": "2", "api_server": "3"}, map[int]string{1: "south"}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		if len(delta.Problems) > 0 {
			rt.Fatalf("problems: %v", delta.Problems)
		}
		later := map[plan.StepID]string{}
		for _, l := range delta.Later {
			later[l.Item.Step.ID()] = l.Reason
		}
		for _, host := range []string{"master-0", "master-2"} {
			for _, id := range []string{"/unit:etcd.service", "/staticpod:/etc/kubernetes/manifests/kube-apiserver.yaml"} {
				if reason := later[plan.StepID(host+id)]; reason != "the other members may be unable to take over: master-1 can't be reached" {
					rt.Errorf("%s%s: left for later because of %q", host, id, reason)
				}
			}
			if _, waits := later[plan.StepID(host+"/file:/etc/etcd/etcd.env")]; !waits {
				rt.Errorf("what etcd on %s reads is changed, though etcd is not restarted", host)
			}
		}
		if diff := cmp.Diff([]string{"(cluster)"}, changedHosts(delta)); diff != "" {
			rt.Errorf("changed (-want +got):\n%s", diff)
		}
		for _, turn := range delta.Turns {
			rt.Errorf("%s is to be changed", turn.Step)
		}
		before := w.Host("master-0").Processes[layout.APIServerPod].Starts
		r := plantest.NewSimRun(rt, w, delta)
		r.Execute()
		r.Finished()
		if len(r.Failed) > 0 || w.Host("master-0").Processes[layout.APIServerPod].Starts != before {
			rt.Errorf("failed: %v; API server started %d times, %d before", r.Failed, w.Host("master-0").Processes[layout.APIServerPod].Starts, before)
		}
		w.RestorePower()
		w.Converge(rt, p, "")
	})
}

// An API server must restart after its etcd proxy reloads, so the reload is postponed with that
// restart. A proxy that is down still starts.
func TestSkipPostponesReloadOfEtcdProxy(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		w.PowerCut("master-1")
		for _, host := range []string{"master-0", "master-2"} {
			delete(w.Host(host).Files, layout.EtcdProxyCert)
		}
		w.Host("master-2").Processes[layout.EtcdProxyUnit].Running = false
		if diff := cmp.Diff([]string{"master-2"}, changedHosts(p.SkipUnreachable().Diff(w.Observe(p)))); diff != "" {
			rt.Errorf("changed (-want +got):\n%s", diff)
		}
	})
}

// The reload is also postponed if the plan changes none of the proxy's files.
func TestSkipPostponesReloadOfStaleEtcdProxy(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		w.Start("master-0", layout.EtcdProxyUnit, false, []string{layout.EtcdProxyConfig})
		w.Put("master-0", layout.EtcdProxyConfig, w.Host("master-0").Files[layout.EtcdProxyConfig])
		w.PowerCut("master-1")
		d.Args["api_server"] = "3"
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		if changed := changedHosts(p.SkipUnreachable().Diff(w.Observe(p))); len(changed) > 0 {
			rt.Errorf("%v change, but the restarts of their API servers are postponed", changed)
		}
	})
}

// A service's files are recorded in the state file only after the service has passed its health
// check with them. If the service's update is postponed, its files are therefore not recorded, even
// if they are already written.
func TestSkipDoesNotRecordPostponedMembers(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		d.Args = map[string]string{"etcd": "2"}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		for _, s := range p.Steps {
			// Simulate an apply that was killed between writing the file and starting etcd.
			if f, ok := s.Resource.(resource.File); ok && s.ID() == "master-0/file:/etc/etcd/etcd.env" {
				w.Write("master-0", f.Path, []byte(f.Content), f.Own())
			}
		}
		if turns := p.Diff(w.Observe(p)).Turns; !slices.ContainsFunc(turns, func(turn plan.Turn) bool {
			return turn.Step == "master-0/unit:etcd.service" && slices.Contains(turn.Parts, "master-0/file:/etc/etcd/etcd.env")
		}) {
			rt.Fatal("the file is not part of a rolling update, so the test proves nothing")
		}
		w.PowerCut("master-1")
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		for _, l := range delta.Later {
			if l.Item.Change.Action == resource.NoOp {
				rt.Errorf("%s is left for later, where nothing is to be done", l.Item.Step.ID())
			}
		}
		for _, item := range delta.Items {
			if id := item.Step.ID(); id == "master-0/file:/etc/etcd/etcd.env" || id == "master-0/unit:etcd.service" {
				rt.Errorf("%s is recorded as done", id)
			}
		}
	})
}

// An upgrade waits for all API servers, because a kubelet must not be newer than any of them.
func TestSkipControlPlaneNodeDuringUpgrade(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		d.Kubernetes++
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		// Upgrade two of the three control-plane nodes first. The third node and the workers keep
		// the old version.
		limited := p.Limit([]string{"master-0", "master-2"})
		for range 3 {
			r := plantest.NewSimRun(rt, w, limited.Diff(w.Observe(limited)))
			r.Execute()
		}
		w.PowerCut("master-1")
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		found := ""
		for _, l := range delta.Later {
			if l.Item.Step.ID() == "worker-0/unit:kubelet.service" {
				found = l.Reason
			}
		}
		if found != "must not be newer than the API server of master-1" {
			rt.Errorf("the kubelet of worker-0: %q", found)
		}
	})
}

// Resources are not deleted while an unreachable host may still use them.
func TestSkipPostponesDeletions(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		d.Balancers = 0
		w.PowerCut("worker-0")
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		for _, item := range delta.Items {
			if item.Change.Action == resource.Delete {
				rt.Errorf("%s is deleted", item.Step.ID())
			}
		}
		if !slices.ContainsFunc(delta.Later, func(l plan.Postponed) bool {
			return l.Item.Step.ID() == "master-0/unit:nginx.service" && l.Reason == "worker-0 may still use it"
		}) {
			rt.Errorf("the load balancer is not among the deferred steps: %v", delta.Later)
		}
	})
}

// Switching to a new CA is postponed, because the unreachable host would not trust certificates
// from that CA. If a reachable host has only lost its file of the current CA, that file is still
// restored.
func TestSkipPostponesCAChanges(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w, d := plantest.SimulatedCluster(t, rt)
		w.PowerCut("worker-0")
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.NewCA(t))
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		for _, item := range delta.Items {
			switch item.Step.Resource.(type) {
			case resource.AuthorityFile, resource.Certificate, resource.StaticPod:
				if item.Change.Changes() {
					rt.Errorf("%s is to be changed", item.Step.ID())
				}
			}
		}
		if !slices.ContainsFunc(delta.Later, func(l plan.Postponed) bool {
			return l.Item.Step.ID() == "worker-1/authorityfile:"+layout.CAFile && l.Reason == "replacing the CA would disconnect worker-0"
		}) {
			rt.Errorf("the CA certificate is not among the deferred steps: %v", delta.Later)
		}

		same := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		delete(w.Host("worker-1").Files, layout.CAFile)
		if got := changedHosts(same.SkipUnreachable().Diff(w.Observe(same))); !slices.Equal(got, []string{"worker-1"}) {
			rt.Errorf("changed where a host lost its copy: %v", got)
		}
	})
}

// The test powers off a random host and applies a random change. The reachable hosts must then
// match the inventory, except for the postponed changes. When the host is back, the next applies
// must update the whole cluster.
func TestSkipSimulation(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		first := plantest.DrawDraft(rt)
		w := plantest.NewWorld(t, plantest.ModelCA())
		p := plantest.CompileWith(t, plantest.LoadDraft(t, first), plantest.ModelCA())
		r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
		r.Sorted = true
		r.Execute()
		second := first.Mutate(rt)
		p = plantest.CompileWith(t, plantest.LoadDraft(t, second), plantest.ModelCA())
		down := rapid.SampledFrom(p.Hosts()).Draw(rt, "down")
		w.Host(down) // create the simulated host, in case the change has just added it
		w.PowerCut(down)
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		if len(delta.Problems) > 0 {
			if strings.HasPrefix(down, "worker") || first.Masters == 3 && first.Minor == second.Minor {
				rt.Fatalf("problems without %s: %v", down, delta.Problems)
			}
			return
		}
		r = plantest.NewSimRun(rt, w, delta)
		r.Execute()
		r.Finished()
		if len(r.Failed) > 0 {
			rt.Fatalf("without %s: %v", down, r.Failed)
		}
		if left := plantest.Changes(p.SkipUnreachable().Diff(w.Observe(p))); len(left) > 0 {
			rt.Fatalf("left without %s: %v", down, left)
		}
		w.RestorePower()
		w.Converge(rt, p, "")
	})
}

// New members don't bootstrap a second etcd cluster while the only existing member is powered off.
func TestSkipBootstrapsNoSecondEtcd(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		d := plantest.Draft{Masters: 1, Workers: 2, Runtime: "containerd", Network: "\"routes\" {}", Minor: 36, Kubernetes: 2, Etcd: 7}
		w := plantest.NewWorld(t, plantest.ModelCA())
		w.Converge(rt, plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA()), "")
		w.PowerCut("master-0")
		d.Members = []string{"worker-0", "master-0", "worker-1"}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		const want = "etcd does not answer, and master-0 can't be reached: if etcd's data is there, worker-0 and worker-1 would create a second etcd cluster"
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		if !slices.ContainsFunc(delta.Problems, func(p plan.Problem) bool { return p.Summary == want }) {
			rt.Errorf("problems: %v", delta.Problems)
		}
	})
}

// A first installation continues without a control-plane node that is down, if the others form a
// quorum.
func TestSkipDuringFirstInstallation(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		d := plantest.Draft{Masters: 3, Workers: 1, Runtime: "containerd", Network: "\"routes\" {}", Kubernetes: 2, Etcd: 7, Balancers: 1}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		w := plantest.NewWorld(t, plantest.ModelCA())
		w.PowerCut("master-2")
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		if len(delta.Problems) > 0 {
			rt.Fatalf("problems: %v", delta.Problems)
		}
		for _, item := range delta.Items {
			if gate, ok := item.Step.Resource.(resource.Gate); ok && gate.Kind == resource.CheckEtcd && gate.Text != "2 of 3 members healthy, one leader" {
				rt.Errorf("waits for %q", gate.Text)
			}
		}
		r := plantest.NewSimRun(rt, w, delta)
		r.Sorted = true
		r.Execute()
		if left := plantest.Changes(p.SkipUnreachable().Diff(w.Observe(p))); len(r.Failed) > 0 || len(left) > 0 {
			rt.Fatalf("failed: %v; left: %v", r.Failed, left)
		}

		w.RestorePower()
		observed := w.Observe(p)
		var members fact.EtcdMembers // the member list of an etcd that was bootstrapped with all three hosts
		for i, h := range p.Inventory.With(inventory.RoleEtcd) {
			members.Members = append(members.Members, fact.EtcdMember{ID: uint64(i + 1), Name: h.Name, PeerURLs: []string{etcd.PeerURL(*h)}})
		}
		observed.Cluster.Put(fact.EtcdMembersKey, members)
		back := p.Diff(observed)
		if len(back.Problems) > 0 {
			rt.Fatalf("problems when it is back: %v", back.Problems)
		}
		r = plantest.NewSimRun(rt, w, back)
		r.Sorted = true
		r.Execute()
		if left := plantest.Changes(w.Diff(rt, p)); len(r.Failed) > 0 || len(left) > 0 {
			rt.Fatalf("failed when it is back: %v; left: %v", r.Failed, left)
		}
	})
}

// While the only load balancer is down, steps that need the API endpoint are postponed.
func TestSkipUnreachableLoadBalancer(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		d := plantest.Draft{Masters: 3, Workers: 1, Runtime: "containerd", Network: "\"routes\" {}", Kubernetes: 2, Etcd: 7, Balancers: 1}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA())
		w := plantest.NewWorld(t, plantest.ModelCA())
		w.PowerCut("master-0")
		delta := p.SkipUnreachable().Diff(w.Observe(p))
		later := map[plan.StepID]string{}
		for _, l := range delta.Later {
			later[l.Item.Step.ID()] = l.Reason
		}
		if got := later["worker-0/unit:kubelet.service"]; got != "waits for the API endpoint on master-0" {
			rt.Errorf("the kubelet of worker-0: %q", got)
		}
		if got, waits := later["master-1/unit:etcd.service"]; waits {
			rt.Errorf("etcd on master-1: %q", got)
		}
	})
}

// With -skip-unreachable, an apply still needs an etcd quorum. It must also lock a majority of the
// control-plane and etcd hosts, so that no other apply can run.
func TestSkipRequiresMajority(t *testing.T) {
	for _, c := range []struct{ down, want string }{
		{"", ""},
		{"wudang", ""},
		{"huashan", ""},
		{"wudang emei", "1 of 3 etcd members can be reached, 2 are needed for a quorum; make wudang or emei reachable first; -skip-unreachable can't continue without them"},
	} {
		p := plantest.Compile(t, plantest.Load(t, "lab"))
		observed := plan.Observed{Hosts: map[string]plan.Observation{}}
		for _, h := range p.Inventory.Hosts {
			observed.Hosts[h.Name] = plantest.Bare(p, h)
		}
		for _, host := range strings.Fields(c.down) {
			observed.Hosts[host] = plan.Observation{Err: plantest.ErrLost}
		}
		var got []string
		for _, problem := range p.SkipUnreachable().Diff(observed).Problems {
			got = append(got, problem.Summary+"; "+problem.Hint)
		}
		if diff := cmp.Diff(c.want, strings.Join(got, "\n")); diff != "" {
			t.Errorf("without %s (-want +got):\n%s", c.down, diff)
		}
	}
}

// If etcd runs on separate hosts, an etcd quorum is not enough. At least one control-plane node
// must be reachable too.
func TestSkipRequiresControlPlaneWithSeparateEtcd(t *testing.T) {
	inv := plantest.Load(t, "split")
	p := plantest.Compile(t, inv)
	observed := plan.Observed{Hosts: map[string]plan.Observation{}}
	for _, h := range inv.Hosts {
		observed.Hosts[h.Name] = plantest.Bare(p, h)
		if h.Has(inventory.RoleMaster) {
			observed.Hosts[h.Name] = plan.Observation{Err: plantest.ErrLost}
		}
	}
	problems := p.SkipUnreachable().Diff(observed).Problems
	if len(problems) != 1 || !strings.HasPrefix(problems[0].Summary, "0 of 2 control-plane nodes can be reached, 1 is needed") {
		t.Errorf("problems: %v", problems)
	}
}
