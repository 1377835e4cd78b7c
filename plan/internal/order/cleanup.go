package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// removeOldCALast orders the last stage of a CA rotation. The old CA is removed from all hosts
// first, then from the local pki directory, and then from the directory's copies on the
// control-plane nodes. If the apply is interrupted, the rotation therefore resumes instead of
// starting again, and the local directory is never older than its copies.
func (g *Graph) removeOldCALast() {
	g.Commit()
	at := slices.IndexFunc(g.Items, func(item model.Item) bool { return model.RemovesOldCA(item.Step.Resource) })
	if at < 0 {
		return
	}
	ca := g.Items[at].Step
	last := append(model.StepsOf(g.Items, model.IsPKICopy), ca.ID())
	var others []model.StepID
	for i, item := range g.Items {
		if i == at || model.IsPKICopy(item) {
			continue
		}
		item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id model.StepID) bool { return slices.Contains(last, id) })
		others = append(others, item.Step.ID())
	}
	ca.After = append(ca.After, others...)
	g.record(ca.ID(), others)
}

// deleteLast adds the deletions. Each deletion waits for all health checks and for the changes on
// its host, so that any replacement is healthy first. Services are stopped before their files are
// deleted.
func (g *Graph) deleteLast() {
	gone := g.orphans
	g.Items = append(g.Items, g.networkOrphans...)
	if len(gone) == 0 {
		return
	}
	gates := model.StepsOf(g.Items, func(item model.Item) bool {
		gate, is := item.Step.Resource.(resource.Gate)
		return is && gate.Addon == ""
	})
	addonGates := model.StepsOf(g.Items, func(item model.Item) bool {
		gate, is := item.Step.Resource.(resource.Gate)
		return is && gate.Addon != ""
	})
	changes, programs := map[string][]model.StepID{}, map[string][]model.StepID{}
	for _, item := range g.Items {
		if item.Change.Changes() {
			changes[item.Step.Host] = append(changes[item.Step.Host], item.Step.ID())
		}
	}
	isProgram := func(item model.Item) bool { return model.Describe(item.Step.Resource.ID()).Program() }
	for _, item := range gone {
		if isProgram(item) {
			programs[item.Step.Host] = append(programs[item.Step.Host], item.Step.ID())
		}
	}
	for _, item := range gone {
		id, host := item.Step.ID(), item.Step.Host
		if g.PhaseOf(item.Step) != PhaseCleanup {
			continue // drop-ins and keepalived are deleted earlier, see dropInsFirst and virtualIPMovesOnce
		}
		g.Wait(id, changes[host]...)
		g.Wait(id, gates...)
		if id.Kind() == resource.KindObject { // also wait for the add-ons, because one of them may replace the object, such as CoreDNS
			g.Wait(id, addonGates...)
		}
		switch proxy := model.NewStepID(host, layout.UnitID(layout.EtcdProxyUnit)); {
		case id == model.ServerStep(host) && slices.Contains(programs[host], proxy): // the API server needs its proxy until it exits
			g.Wait(proxy, id)
		case !isProgram(item):
			g.Wait(id, programs[host]...)
		}
		if model.Describe(item.Step.Resource.ID()).Remade { // delete DaemonSets first, because their pods would recreate this resource
			g.Wait(id, programs[model.Cluster]...)
		}
	}
	g.Items = append(g.Items, gone...)
}

// balancersLast delays the deletion of load balancers and of the virtual IP until the services on
// all hosts are updated, because those services may still use them. Node-local balancers are not
// handled here: only their own host uses them, and every deletion already waits for the changes on
// its host.
func (g *Graph) balancersLast() {
	dialled := model.StepsOf(g.orphans, func(item model.Item) bool {
		id := item.Step.Resource.ID()
		return id == layout.UnitID(layout.KeepalivedUnit) && !g.Plan.Inventory.VirtualAddress().IsValid() ||
			slices.ContainsFunc(component.BalancerKinds, func(b component.BalancerKind) bool { return !b.Local && id == layout.UnitID(b.Unit) })
	})
	g.Follow(dialled, model.StepsOf(g.Items, func(item model.Item) bool {
		_, names := item.Step.Resource.(resource.Block)
		return item.Change.Changes() && (names || item.Step.Rollout != nil)
	}))
}

// networkKeysFirst deletes the old pod network's etcd keys before etcd is removed. Otherwise they
// would remain in etcd's data, which is kept and may be used again.
func (g *Graph) networkKeysFirst() {
	g.Follow(model.StepsOf(g.orphans, func(item model.Item) bool { return item.Step.Resource.ID() == layout.EtcdUnit }),
		model.StepsOf(g.networkOrphans, func(item model.Item) bool { return item.Step.Resource.ID().Kind() == resource.KindEtcdKeys }))
}

// signersFirst makes kubelets request new certificates only after all controller managers have the
// new CA key. This matters during a CA rotation: the controller manager that is the leader signs
// the requests, and any of them may be the leader.
func (g *Graph) signersFirst() {
	// Include the schedulers, so that no kubelet restarts while one of its static pods is replaced.
	signers := model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Change.Changes() && item.Step.Rollout != nil && item.Step.Rollout.Group == model.GroupControllers
	})
	replaced := model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Change.Action == resource.Update && item.Step.Resource.ID() == resource.AuthorityFile{Path: layout.CAKeyFile}.ID()
	})
	if len(replaced) == 0 {
		return
	}
	items := model.ItemsByID(g.Items)
	for _, item := range g.Items {
		r, ok := item.Step.Resource.(resource.RotatedCertificate)
		if !ok || !item.Change.Changes() || r.Join == nil && !r.Requested {
			continue
		}
		id, host := item.Step.ID(), item.Step.Host
		g.Wait(id, signers...)
		if !r.Requested {
			continue
		}
		g.Follow(model.IDOf(host, resource.ServingCertificate{Certificate: r}), []model.StepID{id})
		// Avoid a cycle: the controller managers already wait for the control-plane kubelets.
		if h, _ := g.Plan.Host(host); h.Has(inventory.RoleMaster) {
			kubelet := items[model.NewStepID(host, layout.UnitID(r.Unit))].Step
			kubelet.After = slices.DeleteFunc(slices.Clone(kubelet.After), func(before model.StepID) bool { return before == id })
		}
	}
}

const signersRule = "kubelet-signers"

// waitsForSigners reports whether signersFirst has delayed a step.
func (g *Graph) waitsForSigners(s *model.Step) bool {
	return slices.ContainsFunc(g.Edges[s.ID()], func(e Edges) bool { return e.Rule.Name == signersRule })
}

// dropInsFirst removes obsolete drop-ins before their unit restarts, because systemd reads them as
// long as they exist.
func (g *Graph) dropInsFirst() {
	for unit, dropIns := range model.DropIns(g.Items) {
		g.Wait(unit, dropIns...)
	}
}
