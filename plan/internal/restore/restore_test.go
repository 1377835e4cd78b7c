package restore_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function restored returns a delta's items of the given resource kind, by host.
func restored(d *plan.Delta, kind resource.Kind) map[string]plan.Item {
	items := map[string]plan.Item{}
	for _, item := range d.Items {
		if item.Step.Resource.ID().Kind() == kind {
			items[item.Step.Host] = item
		}
	}
	return items
}

// etcdHas gives a host the data of an etcd cluster, as a restore would.
func etcdHas(o plan.Observed, p *plan.Plan, host string, cluster uint64) {
	o.Hosts[host].Facts.Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(p.Inventory)}, fact.EtcdData{MemberID: 1, ClusterID: cluster})
	o.Hosts[host].Facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.MemberDirectory(p.Inventory)}, fact.File{Exists: cluster != 0, Type: "directory"})
}

// tellRevision sets etcd's current revision to 99 in the observed facts.
func tellRevision(t *testing.T, observed plan.Observed) {
	t.Helper()
	found, err := observed.Cluster.EtcdMembers()
	if err != nil {
		t.Fatal(err)
	}
	found.Revision = 99
	observed.Cluster.Put(fact.EtcdMembersKey, found)
}

// No etcd member stops until all members have the restored data ready. No member starts until all
// have stopped. An interrupted restore resumes.
func TestRestoreRunningCluster(t *testing.T) {
	a := plantest.NewCA(t)
	old := plantest.WithMembers(t, a, "shaolin", "wudang", "emei")
	p := old.Restore(plantest.Backup)
	observed := plantest.Becomes(t, a, old, old)
	tellRevision(t, observed)

	d := p.Diff(observed)
	if len(d.Problems) > 0 {
		t.Fatalf("problems: %v", d.Problems)
	}
	if slices.ContainsFunc(d.Turns, func(turn plan.Turn) bool { return turn.Group == model.GroupEtcd }) {
		t.Errorf("members take turns: %v", d.Turns)
	}
	// Every deferred step must name the restore as its reason, because the restore replaces the
	// cluster's current objects.
	for _, item := range d.Items {
		if item.Change.Action == resource.Deferred && item.Change.Reasons[0].Text != "the cluster's objects will be those of the backup" {
			t.Errorf("%s is known after apply: %v", item.Step.ID(), item.Change.Reasons)
		}
	}
	steps := plantest.Ordered(t, d)
	last := func(id string) int {
		at := -1
		for i, step := range steps {
			if strings.HasSuffix(string(step), id) {
				at = i
			}
		}
		return at
	}
	first := func(id string) int {
		return slices.IndexFunc(steps, func(step plan.StepID) bool { return strings.HasSuffix(string(step), id) })
	}
	ready, stop, start := "/etcd-snapshot:/var/lib/etcd", "/etcd-restore:/var/lib/etcd", "/unit:etcd.service"
	if first(ready) < 0 || last(ready) > first(stop) || last(stop) > first(start) {
		t.Errorf("they are done in this order: %q", steps)
	}
	restores := restored(d, resource.KindEtcdRestore)
	if len(restores) != 3 {
		t.Fatalf("restored are %v", restores)
	}
	emei := restores["emei"]
	if got := fmt.Sprint(emei.Change.Fields[0].Before, " → ", emei.Change.Fields[0].After); got != "revision 99, now → revision 41, taken 2027-01-02 03:04 UTC" {
		t.Errorf("it says %s", got)
	}

	// The apply was killed after one member was restored.
	next := emei.Step.Resource.(resource.EtcdRestore) //nolint:forcetypeassert // by its kind
	plantest.RestoreBegins(observed, d)
	etcdHas(observed, p, "emei", next.ClusterID())
	for host, item := range restored(p.Diff(observed), resource.KindEtcdRestore) {
		other := item.Step.Resource.(resource.EtcdRestore) //nolint:forcetypeassert // by its kind
		if other.Token != next.Token || item.Change.Changes() != (host != "emei") {
			t.Errorf("%s: %s with the token %s after %s", host, item.Change.Action, other.Token, next.Token)
		}
	}
	// Once the restore has finished, the same command starts a new one.
	for host := range restores {
		observed.Facts(host).Put(fact.Key{Kind: fact.KindFile, Name: fact.RestorePath}, fact.File{})
		etcdHas(observed, p, host, next.ClusterID())
	}
	for host, item := range restored(p.Diff(observed), resource.KindEtcdRestore) {
		if other := item.Step.Resource.(resource.EtcdRestore); other.Token == next.Token || !item.Change.Changes() { //nolint:forcetypeassert // by its kind
			t.Errorf("%s: %s with the token %s", host, item.Change.Action, other.Token)
		}
	}
}

// A restore raises the revision by the same amount on all members. The new revision is higher than
// any revision that a client may have seen.
func TestRestoredRevisions(t *testing.T) {
	a := plantest.NewCA(t)
	old := plantest.WithMembers(t, a, "shaolin", "wudang", "emei")
	bumps := func(s resource.Snapshot, observed plan.Observed) map[string]int64 {
		all := map[string]int64{}
		for host, item := range restored(old.Restore(s).Diff(observed), resource.KindEtcdRestore) {
			all[host] = item.Step.Resource.(resource.EtcdRestore).Bump //nolint:forcetypeassert // by its kind
		}
		return all
	}
	seen := plantest.Backup
	seen.Seen = 3_000_000_000
	for _, test := range []struct {
		backup resource.Snapshot
		now    int64 // 0 if etcd is down
		want   int64
	}{
		{plantest.Backup, 0, 1_000_000_000},
		{plantest.Backup, 41, 1_000_000_000},
		{plantest.Backup, 99, 2_000_000_000},
		{plantest.Backup, 2_500_000_000, 4_000_000_000}, // earlier restores have already raised the revision
		{seen, 0, 4_000_000_000},
		{seen, 5_000_000_000, 6_000_000_000},
	} {
		observed := plantest.Becomes(t, a, old, old)
		found, err := observed.Cluster.EtcdMembers()
		if err != nil {
			t.Fatal(err)
		}
		found.Revision = test.now
		observed.Cluster.Put(fact.EtcdMembersKey, found)
		all := map[string]int64{"shaolin": test.want, "wudang": test.want, "emei": test.want}
		if diff := cmp.Diff(all, bumps(test.backup, observed)); diff != "" {
			t.Errorf("%+v (-want +got):\n%s", test, diff)
		}

		// The apply was killed after one member was restored, and etcd is down.
		next := restored(old.Restore(test.backup).Diff(observed), resource.KindEtcdRestore)["emei"].Step.Resource.(resource.EtcdRestore) //nolint:forcetypeassert // by its kind
		plantest.RestoreBegins(observed, old.Restore(test.backup).Diff(observed))
		etcdHas(observed, old, "emei", next.ClusterID())
		found.Revision = 0
		observed.Cluster.Put(fact.EtcdMembersKey, found)
		if diff := cmp.Diff(all, bumps(test.backup, observed)); diff != "" {
			t.Errorf("%+v, gone on with (-want +got):\n%s", test, diff)
		}
	}
}

// Control-plane components cache objects, and a restore makes those caches wrong. They therefore
// restart once etcd is up: the API servers first, then their clients. A component restarts even if
// it started recently, because it may have cached the data of a previous restore. A stopped
// component has no cache and needs no restart.
func TestRestoreRestartsTheControlPlane(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Draft{Masters: 3, Workers: 1, Runtime: "containerd", Network: "\"routes\" {}", Minor: 36, Kubernetes: 2, Etcd: 7})
	w := plantest.Living(t, inv)
	w.Hosts["master-2"].Processes[layout.SchedulerPod].Running = false
	w.Hosts["master-1"].Processes[layout.SchedulerPod].Unhealthy = true
	p := plantest.CompileWith(t, inv, plantest.ModelCA()).Restore(plantest.Backup)
	observed := w.Observe(p)
	tellRevision(t, observed)
	unstable := fact.Pod{UID: "manifest", Running: true, Attempt: 3, Age: time.Second, Before: time.Second}
	observed.Facts("master-0").Put(resource.Process{Host: "master-0", Pod: layout.APIServerPod}.Query().Key(), unstable)
	d := p.Diff(observed)
	if len(d.Problems) > 0 {
		t.Fatalf("problems: %v", d.Problems)
	}
	restarted := map[string][]string{}
	for _, item := range d.Items {
		if item.Change.Action == resource.Restart {
			if slices.ContainsFunc(d.Turns, func(turn plan.Turn) bool { return turn.Step == item.Step.ID() }) {
				t.Errorf("%s waits for its turn", item.Step.ID())
			}
			name := strings.TrimSuffix(path.Base(item.Step.Resource.ID().Name()), ".yaml")
			restarted[name] = append(restarted[name], item.Step.Host)
			if want := "restart: its cache has newer object versions than the restored etcd, and it would keep using them"; len(item.Change.Reasons) != 1 || item.Change.Reasons[0].Text != want {
				t.Errorf("%s: %v, want %s", item.Step.ID(), item.Change.Reasons, want)
			}
		}
	}
	masters := []string{"master-0", "master-1", "master-2"}
	if diff := cmp.Diff(map[string][]string{layout.APIServerPod: masters, layout.ControllerPod: masters, layout.SchedulerPod: masters[:2]}, restarted); diff != "" {
		t.Errorf("restarted (-want +got):\n%s", diff)
	}
	stage, at := 0, []string{layout.EtcdService, layout.APIServerPod, layout.ControllerPod + layout.SchedulerPod}
	for _, step := range plantest.Ordered(t, d) {
		name := strings.TrimSuffix(path.Base(string(step)), ".yaml")
		name = strings.TrimPrefix(name, "unit:")
		next := slices.IndexFunc(at, func(names string) bool { return strings.Contains(names, name) })
		if next >= 0 && next < stage {
			t.Errorf("%s comes after %s", step, at[stage])
		}
		stage = max(stage, next)
	}
	plantest.KeepsPhases(t, d, d.Graph())
}

// A restore works when no member answers, and on fresh machines.
func TestRestoreWithoutAnyMember(t *testing.T) {
	a := plantest.NewCA(t)
	old := plantest.WithMembers(t, a, "shaolin", "wudang", "emei")
	p := old.Restore(plantest.Backup)
	lost := plantest.Becomes(t, a, old, old)
	lost.Cluster = fact.NewSet(fact.Host{})
	for _, host := range []string{"shaolin", "wudang"} { // two of three disks are gone
		etcdHas(lost, p, host, 0)
	}
	fresh := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
	for _, h := range p.Inventory.Hosts {
		fresh.Hosts[h.Name] = plantest.Bare(p, h)
	}
	for name, observed := range map[string]plan.Observed{"two disks lost": lost, "new machines": fresh} {
		d := p.Diff(observed)
		if len(d.Problems) > 0 || len(restored(d, resource.KindEtcdRestore)) != 3 {
			t.Errorf("%s: %v, %v", name, d.Problems, restored(d, resource.KindEtcdRestore))
		}
		plantest.Ordered(t, d)
	}

	gone := lost.Hosts["wudang"]
	gone.Err = fact.ErrNotObserved
	lost.Hosts["wudang"] = gone
	if d := p.SkipUnreachable().Diff(lost); !slices.ContainsFunc(d.Problems, func(p plan.Problem) bool { return p.Host == "wudang" }) {
		t.Errorf("without a member: %v", d.Problems)
	}
}

// The cluster ID is computed as etcd computes it.
func TestRestoredClusterID(t *testing.T) {
	s := resource.EtcdSnapshot{Token: "wuxia-abc", Members: map[string][]string{"emei": {"https://10.0.0.3:2380"}, "wudang": {"https://10.0.0.2:2380"}}}
	if got := s.ClusterID(); got != 0x2f4f65d686bf7f43 || s.InitialCluster() != "emei=https://10.0.0.3:2380,wudang=https://10.0.0.2:2380" {
		t.Errorf("%x, %s", got, s.InitialCluster())
	}
}

// A restore also applies any other changes in the inventory. Those changes follow the same phases
// as in a normal apply.
func TestRestoreKeepsThePhases(t *testing.T) {
	first := plantest.Draft{Masters: 3, Workers: 2, Runtime: "containerd", Network: "\"flannel\" {\n  store = \"etcd\"\n}", Minor: 36, Kubernetes: 2, Etcd: 7, Balancers: 3}
	w := plantest.Living(t, plantest.LoadDraft(t, first))
	for name, change := range map[string]func(*plantest.Draft){
		"nothing else":           func(*plantest.Draft) {},
		"one member is left":     func(d *plantest.Draft) { d.Members = []string{"master-0"} },
		"members on other hosts": func(d *plantest.Draft) { d.Members = []string{"master-0", "worker-0", "worker-1"} },
		"a worker more":          func(d *plantest.Draft) { d.Workers++ },
		"other flags":            func(d *plantest.Draft) { d.Args = map[string]string{"etcd": "2", "api_server": "2"} },
	} {
		t.Run(name, func(t *testing.T) {
			next := first
			change(&next)
			p := plantest.CompileWith(t, plantest.LoadDraft(t, next), plantest.ModelCA())
			d := p.Restore(plantest.Backup).Diff(w.Observe(p))
			if len(d.Problems) > 0 {
				t.Fatalf("problems: %v", d.Problems)
			}
			plantest.Ordered(t, d)
			plantest.KeepsPhases(t, d, d.Graph())
			if got := len(restored(d, resource.KindEtcdRestore)); got != len(p.Inventory.With(inventory.RoleEtcd)) {
				t.Errorf("%d members are restored", got)
			}
		})
	}
}

// Two of three control-plane nodes are permanently lost, so etcd has no quorum. A normal apply is
// refused. A restore to the remaining node is allowed, and deletes the Node objects of the lost
// hosts.
func TestRestoreWhenQuorumIsLost(t *testing.T) {
	first := plantest.Draft{Masters: 3, Workers: 2, Runtime: "containerd", Network: "\"routes\" {}", Minor: 36, Kubernetes: 2, Etcd: 7}
	w := plantest.Living(t, plantest.LoadDraft(t, first))
	lost := []string{"master-1", "master-2"}
	for _, host := range lost {
		w.PowerCut(host)
	}
	next := first
	next.Masters = 1
	p := plantest.CompileWith(t, plantest.LoadDraft(t, next), plantest.ModelCA())
	if d := p.Forget(lost).Diff(w.Observe(p)); len(d.Problems) == 0 {
		t.Error("an apply would do without a quorum")
	}
	p = p.Restore(plantest.Backup)
	d := p.Diff(w.Observe(p))
	if len(d.Problems) > 0 {
		t.Fatalf("problems: %v", d.Problems)
	}
	var removed []string
	for _, item := range d.Items {
		if id := item.Step.Resource.ID(); id.Kind() == resource.KindNode && item.Change.Action == resource.Delete {
			removed = append(removed, id.Name())
		}
	}
	if diff := cmp.Diff(lost, removed); diff != "" {
		t.Errorf("nodes that go (-want +got):\n%s", diff)
	}
	plantest.Ordered(t, d)
	plantest.KeepsPhases(t, d, d.Graph())
}

func TestRestoreToNewControlPlane(t *testing.T) {
	draft := plantest.Draft{Masters: 1, Workers: 2, Runtime: "containerd", Network: "\"routes\" {}", Kubernetes: 2, Etcd: 7}
	w := plantest.Living(t, plantest.LoadDraft(t, draft))
	delete(w.Hosts, "master-0")
	backup := plantest.Backup
	backup.Contents = &resource.SnapshotContents{Nodes: []string{"lost", "worker-0", "worker-1"}}
	p := plantest.CompileWith(t, plantest.LoadDraft(t, draft), plantest.ModelCA()).Restore(backup)
	d := p.Diff(w.Observe(p))
	if len(d.Problems) > 0 {
		t.Fatalf("problems: %v", d.Problems)
	}
	for node, want := range map[string]bool{"lost": true, "worker-0": false} {
		item := plantest.ItemsOf(d)[plan.NewStepID(plan.Cluster, resource.Node{Name: node}.ID())]
		if deleted := item != nil && item.Change.Action == resource.Delete; deleted != want {
			t.Errorf("node %s is deleted: %t", node, deleted)
		}
	}
}

// Both the control plane and kube-proxy read ca.crt. In a restore, kube-proxy's rolling update
// waits for the control plane, which starts without a rolling update. If ca.crt were written as
// part of kube-proxy's update, the two would wait for each other. The file must therefore be
// written earlier.
func TestRestoreWritesSharedFilesFirst(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Draft{Masters: 1, Workers: 1, Runtime: "containerd", Network: `"routes" {}`})
	w := plantest.Living(t, inv)
	inv.KubeProxy.Settings = map[string]any{"oomScoreAdj": int64(-998)}
	p := plantest.CompileWith(t, inv, plantest.ModelCA())
	delete(w.Host("master-0").Files, layout.CAFile)
	d := p.Restore(plantest.Backup).Diff(w.Observe(p))
	if len(d.Problems) > 0 {
		t.Fatalf("problems: %v", d.Problems)
	}
	plantest.KeepsPhases(t, d, d.Graph())
}
