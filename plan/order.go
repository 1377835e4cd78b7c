package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/resource"
)

// order is what steps have to wait for beyond what the components that planned them said
// (Step.After): what depends on how things were found. The rules stand in arrange.
type order map[StepID][]StepID

// arrange adds to a delta's items what leaves, that which carries pods (leaving) apart
// from the rest (gone), and what an order takes beside them, as gates; and it says what
// waits for what.
func (d *Delta) arrange(leaving, gone []Item) {
	o := order{}
	d.Items = append(d.Items, d.handOver(o, leaving)...)   // One pod network follows another host by host.
	d.Items = append(d.Items, d.changeMembers(o, gone)...) // etcd's members come and go one at a time.
	d.Items = append(d.Items, d.restore(o)...)             // All members begin anew with one backup.
	d.Items = append(d.Items, d.encrypt(o)...)             // Every API server can read what any of them writes.
	d.Items = append(d.Items, leaving...)
	d.goneLast(o, gone)           // What is not wanted any more goes when all else is done.
	d.balancersLast(o, gone)      // A load balancer goes when nobody dials it any more.
	d.keysFirst(o, leaving, gone) // An etcd that leaves has the previous network's keys deleted before.
	d.Items = append(d.Items, gone...)
	d.upgradeInOrder(o)             // Nothing is newer than an API server that it talks to.
	d.addressFirst(o)               // Nobody dials a shared address before it is there.
	d.stepsAfterPhases(o)           // A step of the user's waits for the phase that it goes after.
	d.commandsInTurn(o)             // A command of the user's runs on one host after the other.
	d.startedBeforeStopped(o, gone) // A unit of the user's that moves is never missing.
	d.depart(o)                     // A host that leaves is drained, and stops when the others know.
	d.addressMovesOnce(o)           // A shared address moves to another host once at most.
	d.signersFirst(o)               // A kubelet asks for its certificate when all who sign have the new key.
	d.dropInsFirst(o)               // Drop-ins that leave do so before their unit is restarted.
	d.copyKeysFirst(o)              // No host uses a key before the control-plane nodes have a copy of it.
	d.impose(o)
	d.forgetLast()        // An old authority is forgotten when no host has it.
	d.stepsBeforePhases() // A phase waits for the user's steps that go before it.
}

func (d *Delta) impose(o order) {
	for _, item := range d.Items {
		if more := o[item.Step.ID()]; len(more) > 0 {
			item.Step.After = sortedIDs(slices.Concat(item.Step.After, more))
		}
	}
}

// forgetLast removes the old CA from the pki directory after it is gone from all hosts, and
// from the copies after that. An interrupted rotation then resumes instead of starting
// again, and the directory is never older than the copies.
func (d *Delta) forgetLast() {
	at := slices.IndexFunc(d.Items, func(item Item) bool { return forgets(item.Step.Resource) })
	if at < 0 {
		return
	}
	authority := d.Items[at].Step
	last := append(stepsOf(d.Items, isPKICopy), authority.ID())
	for i, item := range d.Items {
		if i == at || isPKICopy(item) {
			continue
		}
		item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id StepID) bool { return slices.Contains(last, id) })
		authority.After = append(authority.After, item.Step.ID())
	}
}

func forgets(r resource.Resource) bool {
	authority, ok := r.(resource.Authority)
	return ok && authority.Stage == resource.StageForget
}

func (o order) wait(id StepID, before ...StepID) {
	if len(before) > 0 {
		o[id] = append(o[id], before...)
	}
}

// follow has each of some steps wait for all of others.
func (o order) follow(later, earlier []StepID) {
	for _, id := range later {
		o.wait(id, earlier...)
	}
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
func (d *Delta) goneLast(o order, gone []Item) {
	if len(gone) == 0 {
		return
	}
	gates := stepsOf(d.Items, func(item Item) bool { gate, is := item.Step.Resource.(resource.Gate); return is && gate.Addon == "" })
	addonGates := stepsOf(d.Items, func(item Item) bool { gate, is := item.Step.Resource.(resource.Gate); return is && gate.Addon != "" })
	changes, programs := map[string][]StepID{}, map[string][]StepID{}
	for _, item := range d.Items {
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
		if d.phaseOf(item.Step) != phaseCleanup {
			continue // a drop-in, or keepalived while others listen to it
		}
		o.wait(id, changes[host]...)
		o.wait(id, gates...)
		if id.Kind() == resource.KindObject { // an add-on may replace it, for example CoreDNS
			o.wait(id, addonGates...)
		}
		if !isProgram(item) {
			o.wait(id, programs[host]...)
		}
		if describe(item.Step.Resource.ID()).Remade { // by a DaemonSet
			o.wait(id, programs[Cluster]...)
		}
	}
}

// balancersLast keeps load balancers, and the address that they share, until everything
// that serves was changed, on whichever host. (A host's own balancer is dialled by that
// host alone, whose changes it waits for as all that leaves does.)
func (d *Delta) balancersLast(o order, gone []Item) {
	dialled := stepsOf(gone, func(item Item) bool {
		id := item.Step.Resource.ID()
		return id == unitID(KeepalivedUnit) && !d.Plan.Inventory.VirtualAddress().IsValid() ||
			slices.ContainsFunc(balancerKinds, func(b balancerKind) bool { return !b.local && id == unitID(b.unit) })
	})
	o.follow(dialled, stepsOf(d.Items, func(item Item) bool {
		_, names := item.Step.Resource.(resource.Block)
		return item.Change.Changes() && (names || item.Step.Rollout != nil)
	}))
}

// keysFirst has an etcd that leaves wait until its keys are deleted: its data
// stays, and it may come again.
func (d *Delta) keysFirst(o order, leaving, gone []Item) {
	o.follow(stepsOf(gone, func(item Item) bool { return item.Step.Resource.ID() == EtcdUnit }),
		stepsOf(leaving, func(item Item) bool { return item.Step.Resource.ID().Kind() == resource.KindEtcdKeys }))
}

// signersFirst has kubelets ask for their certificates, while the authority is replaced,
// when all controller managers have its new key: whichever leads them signs.
func (d *Delta) signersFirst(o order) {
	signers := stepsOf(d.Items, func(item Item) bool {
		return item.Change.Changes() && item.Step.Resource.ID() == podID(controllerPod)
	})
	replaced := stepsOf(d.Items, func(item Item) bool {
		return item.Change.Action == resource.Update && item.Step.Resource.ID() == resource.AuthorityFile{Path: caKeyFile}.ID()
	})
	if len(replaced) == 0 {
		return
	}
	o.follow(stepsOf(d.Items, func(item Item) bool {
		r, ok := item.Step.Resource.(resource.RotatedCertificate)
		return ok && item.Change.Changes() && (r.Join != nil || r.Requested)
	}), signers)
}

// dropInsFirst has drop-ins that leave do so before their unit is restarted: systemd
// reads them as long as they are there.
func (d *Delta) dropInsFirst(o order) {
	for unit, dropIns := range dropIns(d.Items) {
		o.wait(unit, dropIns...)
	}
}
