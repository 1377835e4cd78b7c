package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/resource"
)

// forgetLast removes the old CA from the pki directory after it is gone from all hosts, and
// from the copies after that. An interrupted rotation then resumes instead of starting
// again, and the directory is never older than the copies.
func (g *orderGraph) forgetLast() {
	g.commit()
	at := slices.IndexFunc(g.Items, func(item Item) bool { return forgets(item.Step.Resource) })
	if at < 0 {
		return
	}
	authority := g.Items[at].Step
	last := append(stepsOf(g.Items, isPKICopy), authority.ID())
	var others []StepID
	for i, item := range g.Items {
		if i == at || isPKICopy(item) {
			continue
		}
		item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id StepID) bool { return slices.Contains(last, id) })
		others = append(others, item.Step.ID())
	}
	authority.After = append(authority.After, others...)
	g.record(authority.ID(), others)
}

func forgets(r resource.Resource) bool {
	authority, ok := r.(resource.Authority)
	return ok && authority.Stage == resource.StageForget
}

// stepsOf names the steps of those items that are so.
func stepsOf(items []Item, are func(Item) bool) []StepID {
	var ids []StepID
	for _, item := range items {
		if are(item) {
			ids = append(ids, item.Step.ID())
		}
	}
	return ids
}

// apiServerGates are the steps that wait for API servers to serve.
func apiServerGates(items []Item) []StepID {
	return stepsOf(items, func(item Item) bool {
		gate, is := item.Step.Resource.(resource.Gate)
		return is && gate.Kind == resource.CheckAPIServer
	})
}

// goneLast has what replaces something serve before that goes: deletions wait for every
// gate, and for what changes on their own host. Programs go before the rest, so that
// nothing runs on without its files.
func (g *orderGraph) goneLast() {
	gone := g.orphans
	g.Items = append(g.Items, g.networkOrphans...)
	if len(gone) == 0 {
		return
	}
	gates := stepsOf(g.Items, func(item Item) bool { gate, is := item.Step.Resource.(resource.Gate); return is && gate.Addon == "" })
	addonGates := stepsOf(g.Items, func(item Item) bool { gate, is := item.Step.Resource.(resource.Gate); return is && gate.Addon != "" })
	changes, programs := map[string][]StepID{}, map[string][]StepID{}
	for _, item := range g.Items {
		if item.Change.Changes() {
			changes[item.Step.Host] = append(changes[item.Step.Host], item.Step.ID())
		}
	}
	isProgram := func(item Item) bool { return describe(item.Step.Resource.ID()).Program() }
	for _, item := range gone {
		if isProgram(item) {
			programs[item.Step.Host] = append(programs[item.Step.Host], item.Step.ID())
		}
	}
	for _, item := range gone {
		id, host := item.Step.ID(), item.Step.Host
		if g.phaseOf(item.Step) != phaseCleanup {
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
		if describe(item.Step.Resource.ID()).Remade { // by a DaemonSet
			g.wait(id, programs[Cluster]...)
		}
	}
	g.Items = append(g.Items, gone...)
}

// balancersLast keeps load balancers, and the address that they share, until everything
// that serves was changed, on whichever host. (A host's own balancer is dialled by that
// host alone, whose changes it waits for as all that leaves does.)
func (g *orderGraph) balancersLast() {
	dialled := stepsOf(g.orphans, func(item Item) bool {
		id := item.Step.Resource.ID()
		return id == unitID(KeepalivedUnit) && !g.Plan.Inventory.VirtualAddress().IsValid() ||
			slices.ContainsFunc(balancerKinds, func(b balancerKind) bool { return !b.local && id == unitID(b.unit) })
	})
	g.follow(dialled, stepsOf(g.Items, func(item Item) bool {
		_, names := item.Step.Resource.(resource.Block)
		return item.Change.Changes() && (names || item.Step.Rollout != nil)
	}))
}

// keysFirst has an etcd that leaves wait until its keys are deleted: its data
// stays, and it may come again.
func (g *orderGraph) keysFirst() {
	g.follow(stepsOf(g.orphans, func(item Item) bool { return item.Step.Resource.ID() == EtcdUnit }),
		stepsOf(g.networkOrphans, func(item Item) bool { return item.Step.Resource.ID().Kind() == resource.KindEtcdKeys }))
}

// signersFirst has kubelets ask for their certificates, while the authority is replaced,
// when all controller managers have its new key: whichever leads them signs.
func (g *orderGraph) signersFirst() {
	signers := stepsOf(g.Items, func(item Item) bool {
		return item.Change.Changes() && item.Step.Resource.ID() == podID(controllerPod)
	})
	replaced := stepsOf(g.Items, func(item Item) bool {
		return item.Change.Action == resource.Update && item.Step.Resource.ID() == resource.AuthorityFile{Path: caKeyFile}.ID()
	})
	if len(replaced) == 0 {
		return
	}
	g.follow(stepsOf(g.Items, func(item Item) bool {
		r, ok := item.Step.Resource.(resource.RotatedCertificate)
		return ok && item.Change.Changes() && (r.Join != nil || r.Requested)
	}), signers)
}

// dropInsFirst has drop-ins that leave do so before their unit is restarted: systemd
// reads them as long as they are there.
func (g *orderGraph) dropInsFirst() {
	for unit, dropIns := range dropIns(g.Items) {
		g.wait(unit, dropIns...)
	}
}
