package plan

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// simulatedCluster returns an installed cluster with three control-plane nodes and two workers.
func simulatedCluster(t *testing.T, rt *rapid.T) (*world, draft) {
	d := draft{masters: 3, workers: 2, runtime: "containerd", network: "\"routes\" {}", kubernetes: 2, etcd: 7, balancers: 1, args: map[string]string{}, labels: map[int]string{}}
	w := newWorld(t, modelCA())
	p := compileWith(t, loadDraft(t, d), modelCA())
	r := newSimRun(rt, w, w.diff(rt, p))
	r.sorted = true
	r.execute()
	if left := changes(w.diff(rt, p)); len(r.failed) > 0 || len(left) > 0 {
		rt.Fatalf("installation: %v; left: %v", r.failed, left)
	}
	return w, d
}

// The function story runs a test scenario several times. Each time, the steps of an apply run in a
// different valid order.
func story(t *testing.T, tell func(*rapid.T)) {
	t.Helper()
	seeded(t)
	checks := flag.Lookup("rapid.checks")
	if checks.Value.String() == checks.DefValue { // use 3 runs, unless the command line sets a count
		if err := checks.Value.Set("3"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = checks.Value.Set(checks.DefValue) })
	}
	rapid.Check(t, tell)
}

// changedHosts returns the hosts on which a delta changes something.
func changedHosts(d *Delta) []string {
	hosts := map[string]bool{}
	for _, item := range d.Items {
		if item.Step.Host != Operator && item.Change.Changes() {
			hosts[item.Step.Host] = true
		}
	}
	return slices.Sorted(maps.Keys(hosts))
}

// A worker that is down blocks nothing. All other hosts converge, and the worker catches up when it
// is back.
func TestSkipUnreachableWorker(t *testing.T) {
	story(t, func(rt *rapid.T) {
		w, d := simulatedCluster(t, rt)
		w.powerCut("worker-0")
		d.args, d.labels = map[string]string{"etcd": "2", "api_server": "3", "kubelet": "2"}, map[int]string{0: "north", 1: "south"}
		d.kubernetes++
		p := compileWith(t, loadDraft(t, d), modelCA())

		if plain := p.Diff(w.observe(p)); !plain.Blocked() {
			rt.Fatal("the plan skips an unreachable host without -skip-unreachable")
		} else if !slices.ContainsFunc(plain.Graph(), func(n Node) bool { return n.Blocked }) {
			rt.Fatal("nothing waits for worker-0: the story shows nothing")
		}

		delta := p.SkipUnreachable().Diff(w.observe(p))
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
		if diff := cmp.Diff([]string{Cluster, "master-0", "master-1", "master-2", "worker-1"}, changedHosts(delta)); diff != "" {
			rt.Errorf("changed (-want +got):\n%s", diff)
		}
		r := newSimRun(rt, w, delta)
		r.execute()
		r.finished()
		if len(r.failed) > 0 {
			rt.Fatalf("failed: %v", r.failed)
		}
		if left := changes(p.SkipUnreachable().Diff(w.observe(p))); len(left) > 0 {
			rt.Fatalf("left on hosts that can be reached: %v", left)
		}

		w.restorePower()
		back := w.diff(rt, p)
		if diff := cmp.Diff([]string{Cluster, "worker-0"}, changedHosts(back)); diff != "" {
			rt.Errorf("changed when it is back (-want +got):\n%s\n%v", diff, changes(back))
		}
		w.converge(rt, p, "")
	})
}

// While a control-plane node is down, a service on the other nodes is not restarted if the restart
// needs that node to take over. The steps that depend on such a restart are postponed too.
// Unrelated changes are applied.
func TestSkipUnreachableControlPlaneNode(t *testing.T) {
	story(t, func(rt *rapid.T) {
		w, d := simulatedCluster(t, rt)
		w.powerCut("master-1")
		d.args, d.labels = map[string]string{"etcd": "2", "api_server": "3"}, map[int]string{1: "south"}
		p := compileWith(t, loadDraft(t, d), modelCA())
		delta := p.SkipUnreachable().Diff(w.observe(p))
		if len(delta.Problems) > 0 {
			rt.Fatalf("problems: %v", delta.Problems)
		}
		later := map[StepID]string{}
		for _, l := range delta.Later {
			later[l.Item.Step.ID()] = l.Reason
		}
		for _, host := range []string{"master-0", "master-2"} {
			for _, id := range []string{"/unit:etcd.service", "/staticpod:/etc/kubernetes/manifests/kube-apiserver.yaml"} {
				if reason := later[StepID(host+id)]; reason != "the other members may be unable to take over: master-1 can't be reached" {
					rt.Errorf("%s%s: left for later because of %q", host, id, reason)
				}
			}
			if _, waits := later[StepID(host+"/file:/etc/etcd/etcd.env")]; !waits {
				rt.Errorf("what etcd on %s reads is changed, though etcd is not restarted", host)
			}
		}
		if diff := cmp.Diff([]string{"(cluster)"}, changedHosts(delta)); diff != "" {
			rt.Errorf("changed (-want +got):\n%s", diff)
		}
		for _, turn := range delta.Turns {
			rt.Errorf("%s is to be changed", turn.Step)
		}
		before := w.host("master-0").processes[layout.APIServerPod].starts
		r := newSimRun(rt, w, delta)
		r.execute()
		r.finished()
		if len(r.failed) > 0 || w.host("master-0").processes[layout.APIServerPod].starts != before {
			rt.Errorf("failed: %v; API server started %d times, %d before", r.failed, w.host("master-0").processes[layout.APIServerPod].starts, before)
		}
		w.restorePower()
		w.converge(rt, p, "")
	})
}

// A service's files are recorded in the state file only after the service has passed its health
// check with them. If the service's update is postponed, its files are therefore not recorded, even
// if they are already written.
func TestSkipDoesNotRecordPostponedMembers(t *testing.T) {
	story(t, func(rt *rapid.T) {
		w, d := simulatedCluster(t, rt)
		d.args = map[string]string{"etcd": "2"}
		p := compileWith(t, loadDraft(t, d), modelCA())
		for _, s := range p.Steps {
			// Simulate an apply that was killed between writing the file and starting etcd.
			if f, ok := s.Resource.(resource.File); ok && s.ID() == "master-0/file:/etc/etcd/etcd.env" {
				w.write("master-0", f.Path, []byte(f.Content), f.Own())
			}
		}
		if turns := p.Diff(w.observe(p)).Turns; !slices.ContainsFunc(turns, func(turn Turn) bool {
			return turn.Step == "master-0/unit:etcd.service" && slices.Contains(turn.Parts, "master-0/file:/etc/etcd/etcd.env")
		}) {
			rt.Fatal("the file is not part of a rolling update, so the test proves nothing")
		}
		w.powerCut("master-1")
		delta := p.SkipUnreachable().Diff(w.observe(p))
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
	story(t, func(rt *rapid.T) {
		w, d := simulatedCluster(t, rt)
		d.kubernetes++
		p := compileWith(t, loadDraft(t, d), modelCA())
		// Upgrade two of the three control-plane nodes first. The third node and the workers keep
		// the old version.
		limited := p.Limit([]string{"master-0", "master-2"})
		for range 3 {
			r := newSimRun(rt, w, limited.Diff(w.observe(limited)))
			r.execute()
		}
		w.powerCut("master-1")
		delta := p.SkipUnreachable().Diff(w.observe(p))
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
	story(t, func(rt *rapid.T) {
		w, d := simulatedCluster(t, rt)
		d.balancers = 0
		w.powerCut("worker-0")
		p := compileWith(t, loadDraft(t, d), modelCA())
		delta := p.SkipUnreachable().Diff(w.observe(p))
		for _, item := range delta.Items {
			if item.Change.Action == resource.Delete {
				rt.Errorf("%s is deleted", item.Step.ID())
			}
		}
		if !slices.ContainsFunc(delta.Later, func(l Postponed) bool {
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
	story(t, func(rt *rapid.T) {
		w, d := simulatedCluster(t, rt)
		w.powerCut("worker-0")
		p := compileWith(t, loadDraft(t, d), newTestCA(t))
		delta := p.SkipUnreachable().Diff(w.observe(p))
		for _, item := range delta.Items {
			switch item.Step.Resource.(type) {
			case resource.AuthorityFile, resource.Certificate, resource.StaticPod:
				if item.Change.Changes() {
					rt.Errorf("%s is to be changed", item.Step.ID())
				}
			}
		}
		if !slices.ContainsFunc(delta.Later, func(l Postponed) bool {
			return l.Item.Step.ID() == "worker-1/authorityfile:"+layout.CAFile && l.Reason == "replacing the CA would disconnect worker-0"
		}) {
			rt.Errorf("the CA certificate is not among the deferred steps: %v", delta.Later)
		}

		same := compileWith(t, loadDraft(t, d), modelCA())
		delete(w.host("worker-1").files, layout.CAFile)
		if got := changedHosts(same.SkipUnreachable().Diff(w.observe(same))); !slices.Equal(got, []string{"worker-1"}) {
			rt.Errorf("changed where a host lost its copy: %v", got)
		}
	})
}

// The test powers off a random host and applies a random change. The reachable hosts must then
// match the inventory, except for the postponed changes. When the host is back, the next applies
// must update the whole cluster.
func TestSkipSimulation(t *testing.T) {
	story(t, func(rt *rapid.T) {
		first := drawDraft(rt)
		w := newWorld(t, modelCA())
		p := compileWith(t, loadDraft(t, first), modelCA())
		r := newSimRun(rt, w, w.diff(rt, p))
		r.sorted = true
		r.execute()
		second := first.mutate(rt)
		p = compileWith(t, loadDraft(t, second), modelCA())
		down := rapid.SampledFrom(p.Hosts()).Draw(rt, "down")
		w.host(down) // create the simulated host, in case the change has just added it
		w.powerCut(down)
		delta := p.SkipUnreachable().Diff(w.observe(p))
		if len(delta.Problems) > 0 {
			if strings.HasPrefix(down, "worker") || first.masters == 3 && first.minor == second.minor {
				rt.Fatalf("problems without %s: %v", down, delta.Problems)
			}
			return
		}
		r = newSimRun(rt, w, delta)
		r.execute()
		r.finished()
		if len(r.failed) > 0 {
			rt.Fatalf("without %s: %v", down, r.failed)
		}
		if left := changes(p.SkipUnreachable().Diff(w.observe(p))); len(left) > 0 {
			rt.Fatalf("left without %s: %v", down, left)
		}
		w.restorePower()
		w.converge(rt, p, "")
	})
}

// New members don't bootstrap a second etcd cluster while the only existing member is powered off.
func TestSkipBootstrapsNoSecondEtcd(t *testing.T) {
	story(t, func(rt *rapid.T) {
		d := draft{masters: 1, workers: 2, runtime: "containerd", network: "\"routes\" {}", minor: 36, kubernetes: 2, etcd: 7}
		w := newWorld(t, modelCA())
		w.converge(rt, compileWith(t, loadDraft(t, d), modelCA()), "")
		w.powerCut("master-0")
		d.members = []string{"worker-0", "master-0", "worker-1"}
		p := compileWith(t, loadDraft(t, d), modelCA())
		const want = "etcd does not answer, and master-0 can't be reached: if etcd's data is there, worker-0 and worker-1 would create a second etcd cluster"
		delta := p.SkipUnreachable().Diff(w.observe(p))
		if !slices.ContainsFunc(delta.Problems, func(p Problem) bool { return p.Summary == want }) {
			rt.Errorf("problems: %v", delta.Problems)
		}
	})
}

// A first installation continues without a control-plane node that is down, if the others form a
// quorum.
func TestSkipDuringFirstInstallation(t *testing.T) {
	story(t, func(rt *rapid.T) {
		d := draft{masters: 3, workers: 1, runtime: "containerd", network: "\"routes\" {}", kubernetes: 2, etcd: 7, balancers: 1}
		p := compileWith(t, loadDraft(t, d), modelCA())
		w := newWorld(t, modelCA())
		w.powerCut("master-2")
		delta := p.SkipUnreachable().Diff(w.observe(p))
		if len(delta.Problems) > 0 {
			rt.Fatalf("problems: %v", delta.Problems)
		}
		for _, item := range delta.Items {
			if gate, ok := item.Step.Resource.(resource.Gate); ok && gate.Kind == resource.CheckEtcd && gate.Text != "2 of 3 members healthy, one leader" {
				rt.Errorf("waits for %q", gate.Text)
			}
		}
		r := newSimRun(rt, w, delta)
		r.sorted = true
		r.execute()
		if left := changes(p.SkipUnreachable().Diff(w.observe(p))); len(r.failed) > 0 || len(left) > 0 {
			rt.Fatalf("failed: %v; left: %v", r.failed, left)
		}

		w.restorePower()
		observed := w.observe(p)
		var members fact.EtcdMembers // the member list of an etcd that was bootstrapped with all three hosts
		for i, h := range p.Inventory.With(inventory.RoleEtcd) {
			members.Members = append(members.Members, fact.EtcdMember{ID: uint64(i + 1), Name: h.Name, PeerURLs: []string{etcd.PeerURL(*h)}})
		}
		observed.Cluster.Put(fact.EtcdMembersKey, members)
		back := p.Diff(observed)
		if len(back.Problems) > 0 {
			rt.Fatalf("problems when it is back: %v", back.Problems)
		}
		r = newSimRun(rt, w, back)
		r.sorted = true
		r.execute()
		if left := changes(w.diff(rt, p)); len(r.failed) > 0 || len(left) > 0 {
			rt.Fatalf("failed when it is back: %v; left: %v", r.failed, left)
		}
	})
}

// While the only load balancer is down, steps that need the API endpoint are postponed.
func TestSkipUnreachableLoadBalancer(t *testing.T) {
	story(t, func(rt *rapid.T) {
		d := draft{masters: 3, workers: 1, runtime: "containerd", network: "\"routes\" {}", kubernetes: 2, etcd: 7, balancers: 1}
		p := compileWith(t, loadDraft(t, d), modelCA())
		w := newWorld(t, modelCA())
		w.powerCut("master-0")
		delta := p.SkipUnreachable().Diff(w.observe(p))
		later := map[StepID]string{}
		for _, l := range delta.Later {
			later[l.Item.Step.ID()] = l.Reason
		}
		if got := later["worker-0/unit:kubelet.service"]; got != "waits for the load balancer on master-0" {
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
		p := compile(t, load(t, "lab"))
		observed := Observed{Hosts: map[string]Observation{}}
		for _, h := range p.Inventory.Hosts {
			observed.Hosts[h.Name] = bare(p, h)
		}
		for _, host := range strings.Fields(c.down) {
			observed.Hosts[host] = Observation{Err: errLost}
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
	inv := load(t, "split")
	p := compile(t, inv)
	observed := Observed{Hosts: map[string]Observation{}}
	for _, h := range inv.Hosts {
		observed.Hosts[h.Name] = bare(p, h)
		if h.Has(inventory.RoleMaster) {
			observed.Hosts[h.Name] = Observation{Err: errLost}
		}
	}
	problems := p.SkipUnreachable().Diff(observed).Problems
	if len(problems) != 1 || !strings.HasPrefix(problems[0].Summary, "0 of 2 control-plane nodes can be reached, 1 is needed") {
		t.Errorf("problems: %v", problems)
	}
}
