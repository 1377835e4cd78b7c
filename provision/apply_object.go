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
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	if t.item.Change.Action == resource.Verify { // used only for CoreDNS; a later step checks the result
		return t.item.Change.Record, client.ReplaceCrashed(ctx, plan.DNSPods)
	}
	switch t.item.Change.Action {
	case resource.Restart:
		return t.item.Change.Record, client.Restart(ctx, []cluster.Workload{{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}}, t.report)
	case resource.Replace: // used only for the Service kube-dns
		seen, err := t.facts().DNSService()
		if err == nil {
			err = client.RecreateDNSService(ctx, o, seen)
		}
		return t.item.Change.Record, stale(err)
	}
	return t.item.Change.Record, stale(client.ApplyObject(ctx, o, t.seen()))
}

// seen returns the object as the plan observed it, or nil if the change was deferred.
func (t *task) seen() *fact.Object {
	found, ok := t.executor.delta.ObservedObject(t.item.Step.ID())
	if !ok || t.item.Change.Action == resource.Deferred {
		return nil
	}
	return &found
}

// stale wraps an error that matches cluster.ErrMoved, so that the error also matches
// fleet.ErrStale.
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
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	live, _ := t.facts().LiveObject(o.Was.Name())
	return t.executor.untilStopped(ctx, func(ctx context.Context) error {
		return stale(client.DeleteUnwanted(ctx, o.Was, live.UID, t.executor.wantedObjects()))
	})
}

// wantedObjects returns the IDs of the plan's objects and of the objects that Helm releases have
// applied.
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
