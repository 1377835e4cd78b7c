package objects

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Object applies an object with server-side apply.
func (ap *Appliers) Object(ctx context.Context, t *step.Task, o resource.Object) (fact.Record, error) {
	if o.ByHelm {
		return fact.Record{}, nil
	}
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	if o.Addon {
		return t.Change.Record, ap.changeAddon(ctx, o.Owner, func(ctx context.Context) error {
			if t.Change.Action == resource.Deferred && !o.IfMissing && (o.Kind == "StatefulSet" || o.Kind == "PersistentVolume") {
				facts, err := client.Observe(ctx, o.Queries())
				found, _ := facts.Object(o.ID().Name())
				if err = cmp.Or(err, ap.checkAnnounced(found.Deletes)); err != nil {
					return err
				}
			}
			if ap.Delta.ReplacesEtcdData() {
				if err := client.RevokeOtherRole(ctx, o); err != nil {
					return err
				}
			}
			return client.ApplyObject(ctx, o, ap.plannedAgainst(t))
		})
	}
	ctx, cancel := ap.Fleet.WithTimeout(ctx, step.GateTimeout)
	defer cancel()
	switch t.Change.Action {
	case resource.Restart:
		w := cluster.Workload{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
		if o.ID() == plan.DNSDaemonSet { // the final check waits for its pods, except on nodes that are down
			return t.Change.Record, client.BeginRestart(ctx, w)
		}
		return t.Change.Record, client.Restart(ctx, []cluster.Workload{w}, t.Report)
	case resource.Replace: // only the Service kube-dns is ever deleted and created again
		plannedAgainst, err := t.Facts.DNSService()
		if err == nil {
			err = client.RecreateDNSService(ctx, o, plannedAgainst)
		}
		return t.Change.Record, step.Stale(err)
	case resource.Verify: // only CoreDNS has this action; a later step checks that its pods are healthy
		err = client.ReplaceCrashed(ctx, plan.DNSPods)
	default:
		err = client.ApplyObject(ctx, o, ap.plannedAgainst(t))
	}
	if err == nil && o.Kind == "Deployment" && o.Name == "coredns" && ap.Fleet.Inventory.DNS.Extended() {
		err = client.AwaitCorefile(ctx, o.ID(), t.Report)
	}
	return t.Change.Record, step.Stale(err)
}

// checkAnnounced returns an error if a deferred step would delete data that the plan did not name.
func (ap *Appliers) checkAnnounced(data []string) error {
	for _, name := range data {
		if !slices.Contains(ap.deletedData, name) {
			return fmt.Errorf("this would delete %s, which the plan did not show: %w", name, cluster.ErrMoved)
		}
	}
	return nil
}

// plannedAgainst returns the state that the step's Kubernetes object had at plan time. It returns
// nil if the plan could not compare the object and deferred the comparison until apply.
func (ap *Appliers) plannedAgainst(t *step.Task) *fact.Object {
	found, ok := ap.Delta.ObservedObject(t.Step.ID())
	if !ok || t.Change.Action == resource.Deferred {
		return nil
	}
	return &found
}

// RemoveObject deletes an object, unless the inventory has it under another name.
func (ap *Appliers) RemoveObject(ctx context.Context, t *step.Task, o resource.Orphan) error {
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return err
	}
	live, _ := t.Facts.LiveObject(o.Was.Name())
	remove := func(ctx context.Context) error {
		return step.Stale(client.DeleteUnwanted(ctx, o.Was, live.UID, ap.wantedObjects()))
	}
	if o.OfAddon() {
		return ap.changeAddon(ctx, o.Record.Addon, func(ctx context.Context) error {
			if err := remove(ctx); err != nil {
				return err
			}
			return client.AwaitDeletion(ctx, o.Was, t.Report)
		})
	}
	ctx, cancel := ap.Fleet.WithTimeout(ctx, step.GateTimeout)
	defer cancel()
	if name, ok := resource.AdministratorOf(o.Was); ok {
		if err := client.ApplyObject(ctx, resource.FormerAdministrator(name, time.Now()), nil); err != nil {
			return err
		}
	}
	return ap.UntilStopped(ctx, remove)
}

// wantedObjects returns the IDs of all Kubernetes objects that should exist: the objects in the
// plan, and the objects of the Helm releases that this run has applied.
func (ap *Appliers) wantedObjects() []resource.ID {
	var ids []resource.ID
	for _, item := range ap.Delta.Items {
		if o, ok := item.Step.Resource.(resource.Object); ok {
			ids = append(ids, o.ID())
		}
	}
	for _, a := range ap.Fleet.Inventory.Addons {
		for _, o := range ap.Applied(a.Name).Objects {
			ids = append(ids, resource.ObjectOf(o).ID())
		}
	}
	return ids
}
