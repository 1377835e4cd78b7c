package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
		return t.item.Change.Record, t.changeAddon(ctx, func(ctx context.Context) error {
			if t.item.Change.Action == resource.Deferred && !o.IfMissing && (o.Kind == "StatefulSet" || o.Kind == "PersistentVolume") {
				facts, err := client.Observe(ctx, o.Queries())
				found, _ := facts.Object(o.ID().Name())
				if err = cmp.Or(err, t.executor.checkAnnounced(found.Deletes)); err != nil {
					return err
				}
			}
			return client.ApplyObject(ctx, o, t.seen())
		})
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

// checkAnnounced returns an error if a deferred step would delete data that the plan did not name.
func (e *Executor) checkAnnounced(data []string) error {
	for _, name := range data {
		if !slices.ContainsFunc(e.destructive, func(c plan.DestructiveChange) bool { return strings.Contains(c.Summary+",", name+",") }) {
			return fmt.Errorf("this would delete %s, which the plan did not show: %w", name, cluster.ErrMoved)
		}
	}
	return nil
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
	live, _ := t.facts().LiveObject(o.Was.Name())
	remove := func(ctx context.Context) error {
		return stale(client.DeleteUnwanted(ctx, o.Was, live.UID, t.executor.wantedObjects()))
	}
	if o.OfAddon() {
		return t.changeAddon(ctx, func(ctx context.Context) error {
			if err := remove(ctx); err != nil {
				return err
			}
			return client.AwaitDeletion(ctx, o.Was, t.report)
		})
	}
	ctx, cancel := t.executor.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	return t.executor.untilStopped(ctx, remove)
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
