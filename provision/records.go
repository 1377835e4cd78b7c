package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// adopt records a resource that is as desired already, so that it counts as
// managed from now on.
func (e *Executor) adopt(item plan.Item) {
	id := item.Step.Resource.ID()
	_, orphan := item.Step.Resource.(resource.Orphan)
	record := item.Change.Record
	if o, ok := item.Step.Resource.(resource.Object); ok && o.Release != "" && item.Change.Action != resource.Deferred {
		orphan = true // the release has it now, so any record of its own is dropped
	}
	if !orphan && record.Empty() {
		return
	}
	if orphan && item.Step.Host == plan.Cluster {
		for _, host := range e.Fleet.Inventory.Hosts { // one may have been a control plane host before
			if m := e.known(host.Name); m != nil {
				m.State.Remove(id)
			}
		}
		return
	}
	for _, m := range e.stateHosts(item.Step.Host) {
		if orphan {
			m.State.Remove(id)
		} else {
			m.State.Put(id, record)
		}
	}
}

// rememberHosts writes the list of hosts to the state of each control plane host before
// anything else is done. So a host on which a run died is still known when it leaves the
// inventory. If that fails, the end of the run tries again, and reports it.
//
// In a cluster that is being founded, the list is written with the first record.
func (e *Executor) rememberHosts(ctx context.Context) {
	for _, item := range e.delta.Items {
		if _, host := item.Step.Resource.(resource.Host); host {
			e.adopt(item)
		}
	}
	e.claimAddons()
	var lived []string
	for _, host := range plan.ControlPlane(e.Fleet.Inventory) {
		if len(e.facts(host.Name).Host.State.Resources) > 0 {
			lived = append(lived, host.Name)
		}
	}
	_ = e.flush(ctx, lived)
}

// stateHosts are the machines whose state remembers what belongs to a host: the
// host itself, and for what belongs to the cluster each of its control plane hosts whose
// state is known.
func (e *Executor) stateHosts(host string) []*fleet.Machine {
	if host == plan.Cluster {
		var all []*fleet.Machine
		for _, host := range plan.ControlPlane(e.Fleet.Inventory) {
			if m := e.known(host.Name); m != nil {
				all = append(all, m)
			}
		}
		return all
	}
	if m, ok := e.Fleet.Machines[host]; ok {
		return []*fleet.Machine{m}
	}
	return nil
}

// known returns the machine of a host whose state is known, else nil.
func (e *Executor) known(host string) *fleet.Machine {
	if o, ok := e.delta.Observed.Hosts[host]; ok && o.Err == nil {
		return e.Fleet.Machines[host]
	}
	return nil
}

// flush writes the states of hosts where they differ from what the hosts have.
func (e *Executor) flush(ctx context.Context, hosts []string) error {
	errs := make([]error, len(hosts))
	var group panics.Group
	group.SetLimit(e.Fleet.Options.Parallelism)
	for i, host := range hosts {
		m, ok := e.Fleet.Machines[host]
		if !ok || m.SSH() == nil {
			continue // the operator's machine and the cluster's API have no state
		}
		group.Go(func() error {
			if m.State.Changed() { // also where nothing was done, but counts as managed now
				errs[i] = e.noteOriginals(ctx, m)
			}
			if errs[i] == nil {
				errs[i] = m.Flush(ctx)
			}
			return nil
		})
	}
	_ = group.Wait()
	return errors.Join(errs...)
}

// pend remembers what was done to a resource that is not recorded yet.
func (e *Executor) pend(id plan.StepID, record fact.Record) {
	e.pendingMu.Lock()
	defer e.pendingMu.Unlock()
	e.pending[id] = record
}

func (e *Executor) forgetPending(n *graphNode) {
	e.pendingMu.Lock()
	defer e.pendingMu.Unlock()
	for _, item := range n.items {
		delete(e.pending, item.Step.ID())
	}
}

// latest is what is known last of a resource of a host: what was just done to
// it, or what is recorded.
func (e *Executor) latest(host string, id resource.ID) fact.Record {
	e.pendingMu.Lock()
	record, ok := e.pending[plan.NewStepID(host, id)]
	e.pendingMu.Unlock()
	if m := e.Fleet.Machines[host]; !ok && m != nil {
		record, _ = m.State.Record(id)
	}
	return record
}
