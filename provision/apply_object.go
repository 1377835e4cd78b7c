package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

func applyObject(ctx context.Context, t *task, o resource.Object) (fact.Record, error) {
	if o.ByHelm {
		return fact.Record{}, nil
	}
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	if o.Addon {
		return t.item.Change.Record, t.changeAddon(ctx, func(ctx context.Context) error { return client.ApplyObject(ctx, o, t.seen()) })
	}
	ctx, cancel := t.executor.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	if t.item.Change.Action == resource.Verify { // only CoreDNS has this action; a later step checks that its pods are healthy
		return t.item.Change.Record, client.ReplaceCrashed(ctx, plan.DNSPods)
	}
	switch t.item.Change.Action {
	case resource.Restart:
		return t.item.Change.Record, client.Restart(ctx, []cluster.Workload{{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}}, t.report)
	case resource.Replace: // only the Service kube-dns is ever deleted and created again
		seen, err := t.facts().DNSService()
		if err == nil {
			err = client.RecreateDNSService(ctx, o, seen)
		}
		return t.item.Change.Record, stale(err)
	}
	return t.item.Change.Record, stale(client.ApplyObject(ctx, o, t.seen()))
}

// The method seen returns the state that the step's Kubernetes object had at plan time. It returns
// nil if the plan could not compare the object and deferred the comparison until apply.
func (t *task) seen() *fact.Object {
	found, ok := t.executor.delta.ObservedObject(t.item.Step.ID())
	if !ok || t.item.Change.Action == resource.Deferred {
		return nil
	}
	return &found
}

// The function stale converts the error for a cluster that has changed since the plan
// (cluster.ErrMoved) into an error that also matches fleet.ErrStale. It returns other errors
// unchanged.
func stale(err error) error {
	if errors.Is(err, cluster.ErrMoved) {
		return staleError{err}
	}
	return err
}

// staleError matches fleet.ErrStale, and keeps the message of its cause.
type staleError struct{ error }

func (e staleError) Is(target error) bool { return target == fleet.ErrStale }
func (e staleError) Unwrap() error        { return e.error }

func removeObject(ctx context.Context, t *task, o resource.Orphan) error {
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := t.executor.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	live, _ := t.facts().LiveObject(o.Was.Name())
	return t.executor.untilStopped(ctx, func(ctx context.Context) error {
		return stale(client.DeleteUnwanted(ctx, o.Was, live.UID, t.executor.wantedObjects()))
	})
}

// wantedObjects returns the IDs of all Kubernetes objects that should exist: the objects in the
// plan, and the objects of the Helm releases that this run has applied.
func (e *Executor) wantedObjects() []resource.ID {
	var ids []resource.ID
	for _, item := range e.delta.Items {
		if o, ok := item.Step.Resource.(resource.Object); ok {
			ids = append(ids, o.ID())
		}
	}
	for _, a := range e.Fleet.Inventory.Addons {
		for _, o := range e.appliedRelease(a.Name).Objects {
			ids = append(ids, resource.ObjectOf(o).ID())
		}
	}
	return ids
}
