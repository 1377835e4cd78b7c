package restore

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// Rule is the ordering rule of a restore, without its function.
var Rule = order.Rule{Name: "restore", Reason: "a restore copies the backup to all etcd members, stops them all, and then restarts the cluster"}

// steps holds what the ordering rules of a restore need.
type steps struct {
	members       []resource.EtcdRestore
	backupLacksCA bool // the backup does not trust the current CA
	required      bool // see fact.Restore
	handedOver    bool // see resource.RestoredObjects
}

func (s steps) scheme() order.Scheme {
	rules := slices.DeleteFunc(order.Rules(), func(r order.Rule) bool { return r.Name == order.DrainedServerRule || r.Name == order.RevertedCARule })
	at, own := order.IndexOf(rules, order.KeysRule), Rule
	changeKeys := rules[at].Apply
	own.Apply, rules[at].Apply = s.addSteps, func(g *order.Graph) { changeKeys(g); s.keysAroundRestore(g) }
	return order.Scheme{Rules: slices.Insert(rules, at, own), Place: place}
}

// keysAroundRestore gives the API servers the backup's keys before etcd stops. The other changes of
// keys wait for the restored etcd, because its objects must be rewritten.
func (s steps) keysAroundRestore(g *order.Graph) {
	restored := model.NewStepID(model.Cluster, layout.EtcdGateID)
	for _, item := range g.Items {
		switch r := item.Step.Resource.(type) {
		case resource.EncryptionStage:
			if r.Stage != string(keyring.StageRead) {
				g.Wait(item.Step.ID(), restored)
				continue
			}
			r.Read = false // the API server may be down until etcd is restored
			item.Step.Resource = r
			for _, m := range s.members {
				g.Wait(model.NewStepID(m.Name, m.ID()), item.Step.ID())
			}
		case resource.Rewrite:
			g.Wait(item.Step.ID(), restored)
		case resource.EncryptionConfig:
			if slices.ContainsFunc(g.Keys, func(c keyring.Change) bool { return c.Stage == keyring.StageDrop && c.Host == item.Step.Host }) {
				g.Wait(item.Step.ID(), restored)
			}
		}
	}
}

func place(_ *order.Graph, s *model.Step) *order.Phase {
	switch r := s.Resource.(type) {
	case resource.EncryptionStage:
		if r.Stage == string(keyring.StageRead) {
			return order.PhasePreparation
		}
	case resource.Unit:
		if r.Name == layout.EtcdService { // it has no rolling update group that would place it
			return order.PhaseEtcd
		}
	}
	return nil
}

// crashLoop is how long a container must run before the kubelet resets its restart backoff.
const crashLoop = 10 * time.Minute

// addSteps adds the steps that restore a snapshot on all etcd members. First, every
// member prepares the restored data. Then all members stop. Only then do they start again with that
// data.
func (s steps) addSteps(g *order.Graph) {
	if len(s.members) == 0 {
		return
	}
	var items []model.Item
	var ready, stopped []model.StepID
	add := func(host string, res resource.Resource, awaits []model.StepID) model.StepID {
		step := &model.Step{Host: host, Resource: res, After: model.SortedIDs(awaits)}
		change, err := res.Diff(g.Observed.Facts(host))
		if err != nil {
			g.Problems = append(g.Problems, model.Problem{Code: model.CodeStepRefused, Host: host, Step: step.ID(), Summary: err.Error()})
		}
		items = append(items, model.Item{Step: step, Change: &change})
		return step.ID()
	}
	units := map[string]*model.Item{}
	for i := range g.Items {
		if item := &g.Items[i]; item.Step.Resource.ID() == layout.EtcdUnit {
			item.Step.Rollout = nil // the members start together, as in a first installation
			units[item.Step.Host] = item
		}
	}
	for _, m := range s.members {
		if unit := units[m.Name]; unit != nil {
			ready = append(ready, add(m.Name, m.EtcdSnapshot, unit.Step.After))
		}
	}
	for _, m := range s.members {
		if units[m.Name] != nil {
			stopped = append(stopped, add(m.Name, m, ready))
		}
	}
	for _, m := range s.members {
		if unit := units[m.Name]; unit != nil {
			g.Wait(unit.Step.ID(), stopped...)
			if unit.Change.Changes() { // the restore stops etcd, so the unit's current state is not the reason for this start
				unit.Change.Reasons = []resource.Reason{{Cause: resource.Follows, Text: "starts with the backup's data"}}
			}
		}
	}
	for i := range g.Items {
		if item := &g.Items[i]; item.Step.Host == model.Cluster && item.Change.Action == resource.Deferred {
			item.Change.Reasons = []resource.Reason{{Cause: resource.Unknown, Text: "the cluster's objects will be those of the backup"}}
		}
	}
	restartControlPlane(g, s.members[0].Now != "")
	g.Insert(slices.Concat(items, lostNodes(g, s.members[0].Snapshot.Contents)))
	if s.backupLacksCA {
		g.RestartWorkloads()
	}
	s.finish(g)
}

// finish adds the step that ends the restore, after all steps that an apply would not repeat. The
// charts wait for it, because they may take over an object that it deletes.
func (s steps) finish(g *order.Graph) {
	first := s.members[0]
	r := resource.RestoredObjects{HandedOver: s.handedOver, Serving: first.Now != "" && !s.required, Restore: fact.Restore{
		Backup: first.Snapshot.Path, SHA256: first.Snapshot.SHA256, Token: first.Token, Bump: first.Bump, ClusterID: first.ClusterID(),
		Required: s.required, Unmanaged: cmp.Or(etcd.UnfinishedRestore(g.View), &fact.Restore{}).Unmanaged,
	}}
	kinds := []resource.Kind{resource.KindEtcdRestore, resource.KindEtcdAccess, resource.KindStaticPod, resource.KindWorkloadRestart}
	step := &model.Step{Host: model.Cluster, Resource: r, After: model.SortedIDs(slices.Concat(model.APIServerGates(g.Items), model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Step.Resource.ID() == layout.EtcdGateID || slices.Contains(kinds, item.Step.ID().Kind()) && item.Change.Action != resource.Delete
	})))}
	g.Follow(model.StepsOf(g.Items, func(item model.Item) bool { return item.Step.ID().Kind() == resource.KindRelease }), []model.StepID{step.ID()})
	change, _ := r.Diff(g.Observed.Cluster) // never fails
	g.Insert([]model.Item{{Step: step, Change: &change}})
}

// restartControlPlane restarts the control-plane pods after a restore, so that they drop their
// cached objects.
//
// A restore marks all earlier etcd revisions as compacted, so every client lists its objects again.
// But a restored object has an older resourceVersion than the cached one, and some components keep
// the object with the higher version. The names in parentheses refer to the Kubernetes source:
//   - API servers, for quotas (quotaAccessor.checkCache)
//   - controller managers, for volumes and claims (storeObjectUpdate)
//   - schedulers, for volumes and claims (AssumeCache)
//
// Kubelets and kube-proxy need no restart, because they do not compare versions.
func restartControlPlane(g *order.Graph, served bool) {
	for _, item := range g.Items {
		pod, ok := item.Step.Resource.(resource.StaticPod)
		if !ok || item.Change.Action != resource.NoOp && item.Change.Action != resource.Verify {
			continue // the pod restarts anyway
		}
		found, err := g.Observed.Facts(item.Step.Host).Pod(pod.Name)
		if err != nil || !found.Running || !served && found.Attempt > 0 && found.Age < crashLoop {
			// The pod is stopped, or is crash-looping because etcd is down. It has no cache to
			// drop.
			continue
		}
		item.Change.Action, item.Change.Evidence, item.Change.Log = resource.Restart, strconv.Itoa(found.PID), nil
		item.Change.Reasons = []resource.Reason{{Cause: resource.Follows, Text: "restart: its cache has newer object versions than the restored etcd, and it would keep using them"}}
	}
}

// lostNodes returns steps that delete the Node objects of hosts that the inventory no longer lists.
// Otherwise Kubernetes would wait minutes for those machines before it reschedules their pods,
// which may include CoreDNS.
func lostNodes(g *order.Graph, backup *resource.SnapshotContents) []model.Item {
	serves := model.APIServerGates(g.Items)
	var known []string
	for id := range g.Plan.ClusterState(g.Observed).Resources {
		if id := resource.ID(id); id.Kind() == resource.KindHost && g.Plan.Inventory.Kubernetes() {
			known = append(known, id.Name())
		}
	}
	if len(known) == 0 && backup != nil { // a new control plane has no records of hosts
		known = slices.Clone(backup.Nodes)
	}
	gone := slices.DeleteFunc(known, func(name string) bool { _, stays := g.Plan.Host(name); return stays })
	slices.Sort(gone)
	var items []model.Item
	for _, name := range gone {
		items = append(items, model.Item{
			Step:   &model.Step{Host: model.Cluster, Resource: resource.Orphan{Was: resource.NewID(resource.KindNode, name)}, After: serves},
			Change: &resource.Change{Action: resource.Delete, Reasons: []resource.Reason{{Cause: resource.Intent, Text: "its host is not in the inventory"}}},
		})
	}
	return items
}
