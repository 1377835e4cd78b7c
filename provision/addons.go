package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

// claimAddons adds a state record for each add-on object and Helm release that this apply may
// create or must delete. If the apply is killed, the next plan then still knows that kinstall
// manages them. The records are only added in memory; writeClaims writes them to the hosts.
func (e *Executor) claimAddons() {
	for _, item := range e.delta.Items {
		record, id := item.Change.Record, item.Step.Resource.ID()
		if id.Kind() == resource.KindAddon {
			if record.Content = resource.Installing; item.Change.Action == resource.Create {
				for _, m := range e.claimHosts() {
					m.State.Put(id, record)
				}
			}
			continue
		}
		if orphan, ok := item.Step.Resource.(resource.Orphan); ok && orphan.OfAddon() {
			record = orphan.Record // an object that was dropped from a Helm release has no state record of its own yet
		}
		if found, _ := e.delta.ObservedObject(item.Step.ID()); !(resource.Orphan{Record: record}).OfAddon() || found.Exists || !item.Change.Changes() {
			continue
		}
		record.Content = "" // a non-empty Content would mean that the step has succeeded
		for _, m := range e.claimHosts() {
			if _, recorded := m.State.Record(id); !recorded {
				m.State.Put(id, record)
			}
		}
	}
}

// claimHosts returns the hosts that store the state records of add-ons: all control-plane nodes
// whose state the plan could read. This includes nodes that -limit excludes, because apply locks
// those nodes too.
func (e *Executor) claimHosts() []*fleet.Machine {
	var all []*fleet.Machine
	for _, host := range plan.ControlPlane(e.Fleet.Inventory) {
		if _, known := e.delta.Observed.Learnt(host.Name); known {
			all = append(all, e.Fleet.Machines[host.Name])
		}
	}
	return all
}

// writeClaims writes the records that claimAddons created to the hosts. After one call has
// succeeded, later calls do nothing.
func (e *Executor) writeClaims(ctx context.Context) error {
	e.claimsMu.Lock()
	defer e.claimsMu.Unlock()
	if e.claimsWritten {
		return nil
	}
	var hosts []string
	for _, m := range e.claimHosts() {
		hosts = append(hosts, m.Host.Name)
	}
	err := e.flush(ctx, hosts)
	e.claimsWritten = err == nil
	return err
}

// removedAddons returns the records of the add-ons whose blocks are gone, by name.
func removedAddons(delta *plan.Delta) map[string]fact.Record {
	records := map[string]fact.Record{}
	for _, item := range delta.Items {
		if orphan, ok := item.Step.Resource.(resource.Orphan); ok && orphan.Was.Kind() == resource.KindAddon {
			records[orphan.Was.Name()] = orphan.Record
		}
	}
	return records
}

// addonTimeout returns the add-on's scaled timeout, or -step-timeout if that is shorter.
func (e *Executor) addonTimeout(addon string) time.Duration {
	limit := cmp.Or(e.removedAddons[addon].Timeout, gateTimeout)
	for _, a := range e.Fleet.Inventory.Addons {
		if a.Name == addon {
			limit = cmp.Or(a.Timeout, limit)
		}
	}
	limit = e.Fleet.Scaled(limit)
	return min(limit, cmp.Or(e.Fleet.Options.Deadlines.Step, limit))
}

// changeAddon runs the given function, which changes an add-on in the cluster. It first writes the
// add-on state records to the hosts (see claimAddons). The function is canceled when the add-on's
// timeout expires or the user presses Ctrl-C.
func (t *task) changeAddon(ctx context.Context, change func(context.Context) error) error {
	if err := t.executor.writeClaims(ctx); err != nil {
		return err
	}
	removed, _ := t.item.Step.Resource.(resource.Orphan)
	limit := t.executor.addonTimeout(cmp.Or(removed.Record.Addon, plan.AddonOf(t.item.Step.Resource)))
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s (the add-on's timeout, cluster.timeout_factor)", limit))
	defer cancel()
	return stale(t.executor.untilStopped(ctx, change))
}

// untilStopped runs a function that spends most of its time waiting. If the apply is interrupted,
// untilStopped cancels the function and returns ErrInterrupted. The step then counts as skipped.
func (e *Executor) untilStopped(ctx context.Context, work func(context.Context) error) error {
	if e.stopping == nil {
		return work(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.stopping, cancel)()
	err := work(ctx)
	if err != nil && e.stopping.Err() != nil {
		return ErrInterrupted
	}
	return err
}

// waitAddon waits until the pods of an add-on are ready. It fails early if a pod can never start.
func (e clusterChecks) waitAddon(ctx context.Context, g resource.Gate, report func(string)) error {
	client, err := e.kubernetes(ctx)
	if err != nil {
		return err
	}
	asks := slices.Clone(g.Asks)
	release := e.appliedRelease(g.Addon)
	for _, o := range release.Objects {
		if o := resource.ObjectOf(o); o.Workload() {
			asks = append(asks, fact.Query{Kind: fact.KindWorkload, Name: o.ID().Name()})
		}
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var hopeless, waiting error
	begin, next := time.Now(), time.Now()
	hopelessSince := map[string]time.Time{}
	err = e.until(ctx, report, func(ctx context.Context) error {
		if time.Now().Before(next) {
			return waiting
		}
		found, err := client.Observe(ctx, asks)
		if err != nil {
			return err
		}
		// Each poll lists pods and events, which is expensive. Poll less often as the wait gets
		// longer.
		waiting, next = nil, time.Now().Add(min(time.Since(begin)/5, 5*time.Second))
		for _, q := range asks {
			w, _ := found.Workload(q.Name)
			if !w.Hopeless || hopelessSince[q.Name].IsZero() {
				hopelessSince[q.Name] = time.Now()
			}
			if w.Trouble == "" {
				continue
			}
			o, _ := resource.ParseObjectID(resource.NewID(resource.KindObject, q.Name))
			trouble := errors.New(o.Title() + ": " + release.Redact(w.Trouble))
			if waiting = cmp.Or(waiting, trouble); time.Since(hopelessSince[q.Name]) > cluster.HopelessFor {
				hopeless = trouble
				giveUp()
			}
		}
		return waiting
	})
	return cmp.Or(hopeless, err)
}
