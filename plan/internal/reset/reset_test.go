package reset_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// A reset first removes all of kinstall's resources from a host, and then restores the host's
// original state. The control-plane nodes delete their record of the host last, so that an
// interrupted reset can resume.
func TestResetFollowsResourceRemoval(t *testing.T) {
	lab := plantest.Load(t, "lab")
	for _, c := range []struct {
		name, list string
		images     resource.Action
	}{
		{"the runtime came with kinstall", "directory\t/var/lib/containerd\tnone\n", resource.NoOp},
		{"there was a runtime before", "directory\t/var/lib/containerd\t0711 0:0\n", resource.Delete},
	} {
		t.Run(c.name, func(t *testing.T) {
			delta := plantest.ResetOf(t, lab, c.list, nil, "huashan")
			plantest.KeepsPhases(t, delta, delta.Graph())
			own, steps := plantest.LeavingSteps(t, delta)
			waits := func(id, on plan.StepID) bool { return plantest.WaitsFor(steps, id, on, map[plan.StepID]bool{}) }
			last := plan.NewStepID("huashan", resource.Reset{}.ID())
			if !waits(plan.NewStepID(plan.Cluster, resource.Host{Name: "huashan"}.ID()), last) {
				t.Error("the host is forgotten before it is reset")
			}
			for _, item := range own {
				id := item.Step.ID()
				if item.Step.Host == "huashan" && id != last && !waits(last, id) {
					t.Errorf("the host is reset before %s", id)
				}
				if id.Kind() == resource.KindImage && item.Change.Action != c.images {
					t.Errorf("%s: %s, want %s", id, item.Change.Action, c.images)
				}
				if id.Kind() == resource.KindImage && c.images == resource.Delete && !waits(plan.NewStepID("huashan", layout.UnitID(layout.ContainerdUnit)), id) {
					t.Errorf("containerd stops before it is asked to delete %s", id)
				}
			}
		})
	}
}

// A reset that would lose etcd's quorum is refused, like any host removal.
func TestResetKeepsTheQuorum(t *testing.T) {
	lab := plantest.Load(t, "lab")
	delta := plantest.ResetOf(t, lab, "", func(o *plan.Observed) {
		list := fact.EtcdMembers{ClusterID: 1, Leader: 1, Quorum: true}
		for i, h := range lab.With(inventory.RoleEtcd) {
			list.Members = append(list.Members, fact.EtcdMember{ID: uint64(i + 1), Name: h.Name, PeerURLs: []string{etcd.PeerURL(*h)}, ClientURLs: []string{"x"}, Healthy: h.Name != "emei"})
			if h.Name != "wudang" {
				o.Hosts[h.Name].Facts.Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(lab)}, fact.EtcdData{ClusterID: 1, MemberID: uint64(i + 1)})
			}
		}
		o.Cluster.Put(fact.EtcdMembersKey, list)
		o.Hosts["emei"] = plan.Observation{Err: errors.New("no route to host")}
	}, "wudang")
	for _, problem := range delta.Problems {
		if strings.Contains(problem.Summary, "can't be removed from etcd") {
			return
		}
	}
	t.Errorf("problems: %v", delta.Problems)
}

// A whole cluster is uninstalled host by host, without using its API.
func TestUninstallCluster(t *testing.T) {
	lab := plantest.Load(t, "lab")
	p := plan.Dismantle(lab, resource.Reset{})
	observed := plan.Observed{Hosts: map[string]plan.Observation{}}
	for _, s := range plantest.Compile(t, lab).Steps {
		if s.Host == plan.Cluster || s.Host == plan.Operator {
			continue
		}
		if _, known := observed.Hosts[s.Host]; !known {
			facts := fact.NewSet(fact.Host{State: fact.State{Cluster: lab.Cluster.Name, Resources: map[string]*fact.Record{}}})
			plantest.Noted(facts, "directory\t/var/lib/containerd\tnone\n")
			observed.Hosts[s.Host] = plan.Observation{Facts: facts}
		}
		observed.Hosts[s.Host].Facts.Host.State.Resources[string(s.Resource.ID())] = &fact.Record{Digest: "x"}
	}
	observed.Hosts["shaolin"].Facts.Host.State.Resources["host:hengshan"] = &fact.Record{Host: &fact.HostRecord{Address: "10.88.0.99"}}
	other := observed.Hosts["huashan"]
	other.Facts.Host.State.Cluster = "other"
	observed.Hosts["huashan"] = other

	delta := p.Diff(observed)
	if left := plantest.Cycle(delta.Graph()); len(left) > 0 {
		t.Errorf("these wait for each other: %v", left)
	}
	resets := 0
	for _, item := range delta.Items {
		switch {
		case item.Step.Host == plan.Cluster || item.Step.Host == plan.Operator || item.Step.Host == "huashan":
			t.Errorf("%s %s", item.Change.Action, item.Step.ID())
		case item.Step.Resource.ID().Kind() == resource.KindReset:
			resets++
		}
	}
	if resets != len(lab.Hosts)-1 {
		t.Errorf("%d hosts are reset", resets)
	}
	if len(delta.Problems) != 1 || !strings.Contains(delta.Problems[0].Summary, `belongs to the cluster "other"`) {
		t.Errorf("problems: %v", delta.Problems)
	}
	if len(delta.Risks) != 1 || delta.Risks[0].Host != "hengshan" {
		t.Errorf("risks: %v", delta.Risks)
	}
}

// A former worker's reset deletes no cluster, even if it is the new inventory's whole control plane.
func TestLeftoverWorkerIsNoCluster(t *testing.T) {
	inv := plantest.Load(t, "lab")
	inv.Hosts = inv.Hosts[:1]
	host := inv.Hosts[0].Name
	for unit, want := range map[string]string{"unit:kubelet.service": "reset-deletes-host-data", "unit:etcd.service": "reset-deletes-cluster"} {
		facts := fact.NewSet(fact.Host{State: fact.State{Cluster: inv.Cluster.Name, Resources: map[string]*fact.Record{unit: {Digest: "x"}}}})
		plantest.Noted(facts, "")
		delta := plan.Dismantle(inv, resource.Reset{}).Limit([]string{host}).Diff(plan.Observed{Hosts: map[string]plan.Observation{host: {Facts: facts}}})
		if got := delta.Destructive(); len(got) == 0 || got[0].Code != want {
			t.Errorf("with %s: got %+v, want %s", unit, got, want)
		}
	}
}
