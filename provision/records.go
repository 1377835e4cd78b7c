package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// adopt updates the in-memory state of the hosts for a resource that needs no further change. It
// adds the resource's record, so that the resource counts as managed by kinstall. For a resource
// that was removed from the inventory, it deletes the record.
func (e *Executor) adopt(item plan.Item) {
	id := item.Step.Resource.ID()
	_, orphan := item.Step.Resource.(resource.Orphan)
	record := item.Change.Record
	if o, ok := item.Step.Resource.(resource.Object); ok && o.Release != "" && item.Change.Action != resource.Deferred {
		orphan = true // the Helm release now owns the object, so its separate record is dropped
	}
	if installedOnce(item.Step.Resource) {
		orphan = true // drop the record from the time when kinstall managed the add-on
	}
	if !orphan && record.Empty() {
		return
	}
	if orphan && item.Step.Host == plan.Cluster {
		for _, host := range e.Fleet.Inventory.Hosts { // check all hosts: a former control-plane node may still have the record
			if m := e.session.ObservedMachine(host.Name); m != nil {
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

func installedOnce(r resource.Resource) bool {
	object, _ := r.(resource.Object)
	release, _ := r.(resource.Release)
	return object.Once || release.Once
}

// recordHostList writes the list of hosts to the state file of each control-plane node before any
// step runs. Even if this run crashes, a later run can then detect that a host was removed from the
// inventory. If the write fails, the end of the run retries it and reports the error.
//
// A new control-plane node is skipped here. It gets the list when its state file is first written.
func (e *Executor) recordHostList(ctx context.Context) {
	for _, item := range e.delta.Items {
		if _, host := item.Step.Resource.(resource.Host); host {
			e.adopt(item)
		}
	}
	e.parts.objects.Claim()
	var lived []string
	for _, host := range plan.ControlPlane(e.Fleet.Inventory) {
		if len(e.session.Facts(host.Name).Host.State.Resources) > 0 {
			lived = append(lived, host.Name)
		}
	}
	_ = e.flush(ctx, lived)
}

// claim writes the records of cluster-wide resources that have no step in this run.
func (e *Executor) claim(ctx context.Context, records map[resource.ID]fact.Record) error {
	for _, m := range e.stateHosts(plan.Cluster) {
		for id, record := range records {
			m.State.Put(id, record)
		}
	}
	return e.flush(ctx, e.Fleet.HostsWith(inventory.RoleMaster))
}

// stateHosts returns the machines whose state files store the records for steps on the given host.
// For a real host, that is the host itself. For plan.Cluster, which stands for steps that use the
// Kubernetes API or etcd, it is every control-plane node whose state the plan could read.
func (e *Executor) stateHosts(host string) []*fleet.Machine {
	if host == plan.Cluster {
		var all []*fleet.Machine
		for _, host := range plan.ControlPlane(e.Fleet.Inventory) {
			if m := e.session.ObservedMachine(host.Name); m != nil {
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

// flush writes the state file of each host whose state has changed.
func (e *Executor) flush(ctx context.Context, hosts []string) error {
	errs := make([]error, len(hosts))
	var group panics.Group
	group.SetLimit(e.Fleet.Options.Parallelism)
	for i, host := range hosts {
		m, ok := e.Fleet.Machines[host]
		if !ok || m.SSH() == nil {
			continue // the workstation and the Kubernetes API have no state file
		}
		group.Go(func() error {
			if m.State.Changed() {
				// The state can change even if no step ran on the host (see adopt). In that case,
				// nothing has called beforeChange for the host yet.
				errs[i] = e.parts.beforeChange(ctx, m)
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
