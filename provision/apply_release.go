package provision

import (
	"context"
	"errors"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

func applyRelease(ctx context.Context, t *task, r resource.Release) (fact.Record, error) {
	e := t.executor
	client, err := e.kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	var fingerprint string
	err = t.changeAddon(ctx, func(ctx context.Context) error {
		var crds []resource.ID
		for _, item := range e.delta.Items {
			if o, ok := item.Step.Resource.(resource.Object); ok && o.Kind == "CustomResourceDefinition" && item.Change.Changes() && slices.Contains(t.item.Step.After, item.Step.ID()) {
				crds = append(crds, o.ID())
			}
		}
		versions, err := client.AwaitCRDs(ctx, crds)
		if err != nil {
			return err
		}
		release := fleet.ObservedRelease(e.delta.Observed, r.ID().Name())
		if t.item.Change.Action == resource.Deferred {
			if release, err = t.observeRelease(ctx, client, r, versions); err != nil {
				return err
			}
		}
		if fingerprint, err = client.ApplyRelease(ctx, release, e.mayDelete(r.Name), t.report); err == nil {
			e.releases.Store(r.Name, release)
		}
		return err
	})
	return r.Remembered(fingerprint), err
}

// observeRelease renders a deferred release, now that the steps before it are done.
func (t *task) observeRelease(ctx context.Context, client *cluster.Client, r resource.Release, versions []string) (*cluster.Release, error) {
	chart, err := t.executor.Fleet.Chart(ctx, r.ID().Name())
	if err != nil {
		return nil, err
	}
	var verified string
	if hosts := t.executor.stateHosts(plan.Cluster); len(hosts) > 0 {
		record, _ := hosts[0].State.Record(r.ID())
		verified = record.Content
	}
	release, err := client.ObserveRelease(ctx, chart, versions, verified)
	if err != nil {
		return nil, err
	}
	if release.Failed != "" {
		return nil, errors.New(release.Failed)
	}
	for _, o := range release.Objects {
		if other := o.Found.Release; other != "" && release.Action != "" && !t.executor.delta.ManagesRelease(other) {
			return nil, errors.New(o.Kind + " " + o.Name + " belongs to the Helm release " + other)
		}
	}
	return release, nil
}

// releaseObjects returns the objects of an add-on's release, if this apply has run its step.
func (e *Executor) releaseObjects(addon string) []resource.Object {
	stored, _ := e.releases.Load(addon)
	release, ok := stored.(*cluster.Release)
	if !ok {
		return nil
	}
	objects := make([]resource.Object, len(release.Objects))
	for i, o := range release.Objects {
		objects[i] = resource.Object{APIVersion: o.APIVersion, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
	}
	return objects
}

// mayDelete lets Helm delete only the objects whose deletion the plan showed. An object that the
// plan did not decide on is recorded instead, so that the next plan shows its deletion.
func (e *Executor) mayDelete(addon string) cluster.MayDelete {
	deletes := map[string]bool{} // by UID
	for _, item := range e.delta.Items {
		if found, ok := e.delta.ObservedObject(item.Step.ID()); ok && item.Step.Host == plan.Cluster {
			deletes[found.UID] = false
		} else if live, err := e.facts(item.Step.Host).LiveObject(item.Step.Resource.ID().Name()); err == nil {
			deletes[live.UID] = item.Change.Action == resource.Delete
		}
	}
	return func(id resource.ID, uid string) bool {
		approved, decided := deletes[uid]
		if !decided {
			for _, m := range e.stateHosts(plan.Cluster) {
				m.State.Put(id, resource.Object{Addon: true, Owner: addon}.Remembered())
			}
		}
		return approved
	}
}

func removeRelease(ctx context.Context, t *task, o resource.Orphan) error {
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return err
	}
	release := fleet.ObservedRelease(t.executor.delta.Observed, o.Was.Name())
	runHooks := len(t.item.Change.Fields) > 0 // the plan lists them there
	return t.changeAddon(ctx, func(ctx context.Context) error {
		return client.UninstallRelease(ctx, release, runHooks, t.executor.mayDelete(o.Record.Addon), t.report)
	})
}
