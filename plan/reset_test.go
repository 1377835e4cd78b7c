package plan

import (
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function noted adds the file of originals, with the given content, to a host's facts. That
// file describes the state of the host before kinstall changed it.
func noted(facts fact.Set, list string) {
	facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.OriginalsPath}, fact.File{Exists: true, Content: []byte(list)})
}

// resetOf returns the delta that removes and resets hosts of an inventory.
func resetOf(t *testing.T, inv *inventory.Inventory, list string, edit func(*Observed), names ...string) *Delta {
	t.Helper()
	rest, err := inv.Without(names)
	if err != nil {
		t.Fatal(err)
	}
	var blocks []inventory.Host
	for _, name := range names {
		h, _ := inv.Host(name)
		blocks = append(blocks, h)
	}
	next := compile(t, rest).Reset(blocks, resource.Reset{})
	observed := departed(compile(t, inv), next)
	for _, name := range names {
		noted(observed.Leaving[name].Facts, list)
	}
	if edit != nil {
		edit(&observed)
	}
	return next.Diff(observed)
}

// A reset first removes all of kinstall's resources from a host, and then restores the host's
// original state. The control-plane nodes delete their record of the host last, so that an
// interrupted reset can resume.
func TestResetFollowsResourceRemoval(t *testing.T) {
	lab := load(t, "lab")
	for _, c := range []struct {
		name, list string
		images     resource.Action
	}{
		{"the runtime came with kinstall", "directory\t/var/lib/containerd\tnone\n", resource.NoOp},
		{"there was a runtime before", "directory\t/var/lib/containerd\t0711 0:0\n", resource.Delete},
	} {
		t.Run(c.name, func(t *testing.T) {
			delta := resetOf(t, lab, c.list, nil, "huashan")
			keepsPhases(t, delta, delta.Graph())
			own, steps := leavingSteps(t, delta)
			waits := func(id, on StepID) bool { return waitsFor(steps, id, on, map[StepID]bool{}) }
			last := NewStepID("huashan", resource.Reset{}.ID())
			if !waits(NewStepID(Cluster, resource.Host{Name: "huashan"}.ID()), last) {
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
				if id.Kind() == resource.KindImage && c.images == resource.Delete && !waits(NewStepID("huashan", layout.UnitID(layout.ContainerdUnit)), id) {
					t.Errorf("containerd stops before it is asked to delete %s", id)
				}
			}
		})
	}
}

// A reset that would lose etcd's quorum is refused, like any host removal.
func TestResetKeepsTheQuorum(t *testing.T) {
	lab := load(t, "lab")
	delta := resetOf(t, lab, "", func(o *Observed) {
		list := fact.EtcdMembers{ClusterID: 1, Leader: 1, Quorum: true}
		for i, h := range lab.With(inventory.RoleEtcd) {
			list.Members = append(list.Members, fact.EtcdMember{ID: uint64(i + 1), Name: h.Name, PeerURLs: []string{etcd.PeerURL(*h)}, ClientURLs: []string{"x"}, Healthy: h.Name != "emei"})
			if h.Name != "wudang" {
				o.Hosts[h.Name].Facts.Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(lab)}, fact.EtcdData{ClusterID: 1, MemberID: uint64(i + 1)})
			}
		}
		o.Cluster.Put(fact.EtcdMembersKey, list)
		o.Hosts["emei"] = Observation{Err: errors.New("no route to host")}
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
	lab := load(t, "lab")
	p := Dismantle(lab, resource.Reset{})
	observed := Observed{Hosts: map[string]Observation{}}
	for _, s := range compile(t, lab).Steps {
		if s.Host == Cluster || s.Host == Operator {
			continue
		}
		if _, known := observed.Hosts[s.Host]; !known {
			facts := fact.NewSet(fact.Host{State: fact.State{Cluster: lab.Cluster.Name, Resources: map[string]*fact.Record{}}})
			noted(facts, "directory\t/var/lib/containerd\tnone\n")
			observed.Hosts[s.Host] = Observation{Facts: facts}
		}
		observed.Hosts[s.Host].Facts.Host.State.Resources[string(s.Resource.ID())] = &fact.Record{Digest: "x"}
	}
	observed.Hosts["shaolin"].Facts.Host.State.Resources["host:hengshan"] = &fact.Record{Host: &fact.HostRecord{Address: "10.88.0.99"}}
	other := observed.Hosts["huashan"]
	other.Facts.Host.State.Cluster = "other"
	observed.Hosts["huashan"] = other

	delta := p.Diff(observed)
	if left := cycle(delta.Graph()); len(left) > 0 {
		t.Errorf("these wait for each other: %v", left)
	}
	resets := 0
	for _, item := range delta.Items {
		switch {
		case item.Step.Host == Cluster || item.Step.Host == Operator || item.Step.Host == "huashan":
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
