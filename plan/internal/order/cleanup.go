package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// removeOldCALast removes the old CA from the pki directory after it is gone from all hosts, and
// from the copies after that. An interrupted rotation then resumes instead of starting
// again, and the directory is never older than the copies.
func (g *Graph) removeOldCALast() {
	g.commit()
	at := slices.IndexFunc(g.Items, func(item model.Item) bool { return model.RemovesOldCA(item.Step.Resource) })
	if at < 0 {
		return
	}
	authority := g.Items[at].Step
	last := append(model.StepsOf(g.Items, model.IsPKICopy), authority.ID())
	var others []model.StepID
	for i, item := range g.Items {
		if i == at || model.IsPKICopy(item) {
			continue
		}
		item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id model.StepID) bool { return slices.Contains(last, id) })
		others = append(others, item.Step.ID())
	}
	authority.After = append(authority.After, others...)
	g.record(authority.ID(), others)
}

// deleteLast has what replaces something serve before that goes: deletions wait for every
// gate, and for what changes on their own host. Programs go before the rest, so that
// nothing runs on without its files.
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
		if g.PhaseOf(item.Step) != phaseCleanup {
			continue // a drop-in, or keepalived while others listen to it
		}
		g.wait(id, changes[host]...)
		g.wait(id, gates...)
		if id.Kind() == resource.KindObject { // an add-on may replace it, for example CoreDNS
			g.wait(id, addonGates...)
		}
		if !isProgram(item) {
			g.wait(id, programs[host]...)
		}
		if model.Describe(item.Step.Resource.ID()).Remade { // by a DaemonSet
			g.wait(id, programs[model.Cluster]...)
		}
	}
	g.Items = append(g.Items, gone...)
}

// balancersLast keeps load balancers, and the address that they share, until everything
// that serves was changed, on whichever host. (A host's own balancer is dialled by that
// host alone, whose changes it waits for as all that leaves does.)
func (g *Graph) balancersLast() {
	dialled := model.StepsOf(g.orphans, func(item model.Item) bool {
		id := item.Step.Resource.ID()
		return id == layout.UnitID(layout.KeepalivedUnit) && !g.Plan.Inventory.VirtualAddress().IsValid() ||
			slices.ContainsFunc(component.BalancerKinds, func(b component.BalancerKind) bool { return !b.Local && id == layout.UnitID(b.Unit) })
	})
	g.follow(dialled, model.StepsOf(g.Items, func(item model.Item) bool {
		_, names := item.Step.Resource.(resource.Block)
		return item.Change.Changes() && (names || item.Step.Rollout != nil)
	}))
}

// networkKeysFirst has an etcd that leaves wait until its keys are deleted: its data
// stays, and it may come again.
func (g *Graph) networkKeysFirst() {
	g.follow(model.StepsOf(g.orphans, func(item model.Item) bool { return item.Step.Resource.ID() == layout.EtcdUnit }),
		model.StepsOf(g.networkOrphans, func(item model.Item) bool { return item.Step.Resource.ID().Kind() == resource.KindEtcdKeys }))
}

// signersFirst has kubelets ask for their certificates, while the authority is replaced,
// when all controller managers have its new key: whichever leads them signs.
func (g *Graph) signersFirst() {
	signers := model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Change.Changes() && item.Step.Resource.ID() == layout.PodID(layout.ControllerPod)
	})
	replaced := model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Change.Action == resource.Update && item.Step.Resource.ID() == resource.AuthorityFile{Path: layout.CAKeyFile}.ID()
	})
	if len(replaced) == 0 {
		return
	}
	g.follow(model.StepsOf(g.Items, func(item model.Item) bool {
		r, ok := item.Step.Resource.(resource.RotatedCertificate)
		return ok && item.Change.Changes() && (r.Join != nil || r.Requested)
	}), signers)
}

// dropInsFirst has drop-ins that leave do so before their unit is restarted: systemd
// reads them as long as they are there.
func (g *Graph) dropInsFirst() {
	for unit, dropIns := range model.DropIns(g.Items) {
		g.wait(unit, dropIns...)
	}
}
