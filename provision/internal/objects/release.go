package objects

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Release installs or upgrades a Helm release.
func (ap *Appliers) Release(ctx context.Context, t *step.Task, r resource.Release) (fact.Record, error) {
	fingerprint, err := ap.release(ctx, t, r, nil)
	return r.Remembered(fingerprint), err
}

// Interim installs or upgrades a Helm release with values that override the add-on's. The release's
// own step must follow.
func (ap *Appliers) Interim(ctx context.Context, t *step.Task, r resource.Release, values map[string]any) error {
	_, err := ap.release(ctx, t, r, values)
	return err
}

func (ap *Appliers) release(ctx context.Context, t *step.Task, r resource.Release, values map[string]any) (string, error) {
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return "", err
	}
	var crds []resource.ID
	var shared []resource.Object // CRDs and namespaces from manifests; the chart may define them too
	for _, item := range ap.Delta.Items {
		o, _ := item.Step.Resource.(resource.Object)
		if o.Kind == "CustomResourceDefinition" && slices.Contains(t.Step.After, item.Step.ID()) && item.Change.Action != resource.NoOp {
			crds = append(crds, o.ID())
		}
		if o.Release == "" && (o.Kind == "CustomResourceDefinition" || o.Kind == "Namespace") {
			shared = append(shared, o)
		}
	}
	var fingerprint string
	err = ap.changeAddon(ctx, r.Name, func(ctx context.Context) error {
		versions, err := client.AwaitCRDs(ctx, crds)
		if err != nil {
			return err
		}
		release := fleet.ObservedRelease(ap.Delta.Observed, r.ID().Name())
		if t.Change.Action == resource.Deferred || values != nil {
			if release, err = ap.observeRelease(ctx, client, r, versions, values); err != nil || r.LeftAlone(release.Release) {
				return err
			}
		}
		if fingerprint, err = client.ApplyRelease(ctx, release, shared, ap.mayDelete(ctx, client, r.Name), t.Report); err == nil {
			ap.releases.Store(r.Name, release)
		}
		return err
	})
	return fingerprint, err
}

// observeRelease renders a Helm chart and compares it with the installed release. This normally
// happens at plan time; observeRelease is for releases that the plan had to defer until apply. Call
// it after the release's dependencies have been applied.
func (ap *Appliers) observeRelease(ctx context.Context, client *cluster.Client, r resource.Release, versions []string, values map[string]any) (*cluster.Release, error) {
	chart, err := ap.Fleet.Chart(ctx, r.ID().Name())
	if err == nil && values != nil {
		chart, err = chart.With(values)
	}
	if err != nil {
		return nil, err
	}
	var verified string
	if hosts := ap.claimHosts(); len(hosts) > 0 {
		record, _ := hosts[0].State.Record(r.ID())
		verified = record.Content
	}
	release, err := client.ObserveRelease(ctx, chart, versions, verified)
	if err != nil {
		return nil, err
	}
	if r.LeftAlone(release.Release) {
		return release, nil
	}
	if release.Failed != "" {
		return nil, errors.New(release.Failed)
	}
	if release.OwnRevision == 0 {
		verified = "" // a restore may bring back a revision of an earlier kinstall, which has no label
	}
	announced := slices.ContainsFunc(ap.contested, func(c plan.ContestedAddon) bool { return c.Name == r.Name && c.Changes })
	if owner := plan.ReleaseOwner(release.Release, verified); owner != "" && release.Action != "" && !announced {
		return nil, fmt.Errorf("the release was taken over by %s: %w", owner, cluster.ErrMoved)
	}
	deleted := slices.Collect(maps.Values(release.Replaced))
	for _, o := range release.Objects {
		deleted = append(deleted, o.Found.Deletes...)
		if other := o.Found.Release; other != "" && release.Action != "" && !ap.manages(other) {
			return nil, errors.New(o.Kind + " " + o.Name + " belongs to the Helm release " + other)
		}
	}
	if err := ap.checkAnnounced(deleted); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(ap.Fleet.Inventory.Addons, func(a *inventory.Addon) bool { return a.Name == r.Name }); ap.Delta.ReplacesEtcdData() && release.Action != "" {
		for _, o := range release.Objects {
			wanted := resource.ObjectOf(o)
			wanted.Manifest, wanted.Ignore = o.Manifest, ap.Fleet.Inventory.Addons[i].IgnoredFields(o.Kind, o.Name)
			if err := client.RevokeOtherRole(ctx, wanted); err != nil {
				return nil, err
			}
		}
	}
	// Create the missing CRDs here. The plan has no steps for them if it could not render the
	// chart, for example during a restore.
	var crds []resource.ID
	for _, o := range release.CRDs {
		if crd := resource.ObjectOf(o); !o.Found.Exists {
			crd.Manifest, crd.IfOwned, crds = o.Manifest, true, append(crds, crd.ID())
			if err := client.ApplyObject(ctx, crd, nil); err != nil {
				return nil, err
			}
		}
	}
	_, err = client.AwaitCRDs(ctx, crds)
	return release, err
}

// manages reports whether a release is kinstall's. That includes one that this restore has brought back.
func (ap *Appliers) manages(release string) bool {
	return ap.Delta.ManagesRelease(release) || slices.ContainsFunc(ap.claimHosts(), func(m *fleet.Machine) bool {
		_, recorded := m.State.Record(resource.NewID(resource.KindRelease, release))
		return recorded
	})
}

// Applied returns the Helm release that this run has applied for an add-on. If the run has
// not applied one, it returns an empty release.
func (ap *Appliers) Applied(addon string) *cluster.Release {
	stored, _ := ap.releases.Load(addon)
	if release, ok := stored.(*cluster.Release); ok {
		return release
	}
	return &cluster.Release{}
}

// mayDelete returns a function that decides whether Helm may delete an object of the add-on. A
// deletion is allowed only if the plan showed it to the user. An object that does not appear in the
// plan at all is kept and gets a state record, so that the next plan shows its deletion. Only a
// restore deletes a binding or a token at once.
func (ap *Appliers) mayDelete(ctx context.Context, client *cluster.Client, addon string) cluster.MayDelete {
	deletes := map[string]bool{} // by UID
	for _, item := range ap.Delta.Items {
		if found, ok := ap.Delta.ObservedObject(item.Step.ID()); ok && item.Step.Host == plan.Cluster {
			deletes[found.UID] = false
		} else if live, err := ap.Facts(item.Step.Host).LiveObject(item.Step.Resource.ID().Name()); err == nil {
			deletes[live.UID] = item.Change.Action == resource.Delete
		}
	}
	return func(id resource.ID, uid string) bool {
		approved, decided := deletes[uid]
		if o, _ := resource.ParseObjectID(id); !decided && ap.Delta.ReplacesEtcdData() {
			if client.GrantsAccess(ctx, o) {
				ap.Fleet.Options.Log("Deleted, because the inventory no longer grants this access: " + o.Title())
				return true
			}
			ap.Fleet.Options.Log("In the backup, but no longer in its chart: " + o.Title() + ". The next plan treats it as removed")
		}
		if !decided {
			for _, m := range ap.claimHosts() {
				m.State.Put(id, resource.Object{Addon: true, Owner: addon}.Remembered())
			}
		}
		return approved
	}
}

// RemoveRelease uninstalls a Helm release.
func (ap *Appliers) RemoveRelease(ctx context.Context, t *step.Task, o resource.Orphan) error {
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return err
	}
	release := fleet.ObservedRelease(ap.Delta.Observed, o.Was.Name())
	runHooks := len(t.Change.Fields) > 0 // Change.Fields lists the Helm hooks that the plan showed to the user
	return ap.changeAddon(ctx, o.Record.Addon, func(ctx context.Context) error {
		return client.UninstallRelease(ctx, release, runHooks, ap.mayDelete(ctx, client, o.Record.Addon), t.Report)
	})
}
