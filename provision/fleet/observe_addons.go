package fleet

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// parallelReleases limits how many Helm releases are compared concurrently. Comparing a large chart
// takes about 100 MB of memory.
const parallelReleases = 2

// kindObservedRelease is the key under which a *cluster.Release is stored among the cluster's
// facts. The plan uses only the fact.Release inside it, but apply needs the whole value to run
// Helm.
const kindObservedRelease fact.Kind = "observedrelease"

// ObservedRelease returns a release as it was observed for the plan, or nil.
func ObservedRelease(observed plan.Observed, name string) *cluster.Release {
	release, _ := observed.Cluster.Answer(fact.Key{Kind: kindObservedRelease, Name: name}).(*cluster.Release)
	return release
}

// Chart returns the chart of a release (NAMESPACE/NAME), or nil if the inventory has no such
// release.
func (f *Fleet) Chart(ctx context.Context, release string) (*helm.Chart, error) {
	i := slices.IndexFunc(f.Inventory.Addons, func(a *inventory.Addon) bool { return a.Chart != "" && plan.ReleaseOf(a).ID().Name() == release })
	if i < 0 {
		return nil, nil
	}
	a := f.Inventory.Addons[i]
	if chart := f.Options.Charts[a.Name]; chart != nil {
		return chart, nil
	}
	return addon.LoadChart(ctx, a, f.Inventory.Cluster.Version, addon.FetchFrom(f.Inventory))
}

// observeAddons compares the add-ons' Helm releases and objects with the cluster, and stores the
// results in observed.Cluster. If no API server is available, it only renders the charts locally.
func (f *Fleet) observeAddons(ctx context.Context, p *plan.Plan, observed plan.Observed) error {
	var releases, objects []fact.Query
	for _, q := range p.AddonQueries(observed) {
		if q.Kind == fact.KindRelease {
			releases = append(releases, q)
		} else {
			objects = append(objects, q)
		}
	}
	if len(releases)+len(objects) == 0 {
		return nil
	}
	var client *cluster.Client
	var versions []string
	var apiErr error
	if servers := f.apiServers(observed); observed.ClusterErr == nil && len(servers) > 0 && f.Authorities.Exists(plan.AuthorityKubernetes) {
		if client, apiErr = f.Kubernetes(ctx, servers); apiErr == nil {
			defer client.Close()
			versions, apiErr = client.APIVersions(ctx)
		}
		if apiErr != nil {
			client = nil
		}
		if errors.Is(apiErr, cluster.ErrNoAPI) {
			apiErr = nil
		}
	}
	found := make([]*cluster.Release, len(releases))
	group, groupCtx := panics.WithContext(ctx)
	group.SetLimit(parallelReleases)
	for i, q := range releases {
		group.Go(func() error {
			chart, err := f.Chart(groupCtx, q.Name)
			switch namespace, name, _ := strings.Cut(q.Name, "/"); {
			case err != nil, chart == nil && client == nil:
			case chart == nil:
				found[i], err = client.ObserveUninstall(groupCtx, namespace, name)
			case client == nil:
				found[i] = cluster.PreviewRelease(chart)
			default:
				found[i], err = client.ObserveRelease(groupCtx, chart, versions, q.WantSHA256)
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	leaving := map[string]bool{} // the UIDs of the objects that are removed from a release
	deletes := len(objects) > 0
	for i, release := range found {
		if release != nil {
			deletes = deletes || len(release.Live)+len(release.Replaced) > 0
			putRelease(observed.Cluster, releases[i].Name, release)
			for live := range maps.Values(release.Live) {
				leaving[live.UID] = live.UID != ""
			}
		}
	}
	if client == nil {
		return apiErr
	}
	if deletes {
		objects = append(objects, fact.Query{Kind: fact.KindDependents})
	}
	// An object may move from a Helm release to a plain manifest. Compare such an object again with
	// Helm as its previous field manager, because applying the manifest takes over the fields that
	// Helm set.
	for _, q := range p.Queries(plan.Cluster) {
		if o, err := observed.Cluster.Object(q.Name); q.Kind == fact.KindObject && err == nil && leaving[o.UID] {
			q.Args = []string{helm.FieldManager}
			objects = append(objects, q)
		}
	}
	answers, err := client.Observe(ctx, objects)
	for _, q := range objects {
		if answers.Has(q.Key()) {
			observed.Cluster.Put(q.Key(), answers.Answer(q.Key()))
		}
	}
	return err
}

func putRelease(facts fact.Set, name string, release *cluster.Release) {
	facts.Put(fact.Key{Kind: fact.KindRelease, Name: name}, release.Release)
	facts.Put(fact.Key{Kind: kindObservedRelease, Name: name}, release)
	for object, live := range release.Live {
		facts.Put(fact.Key{Kind: fact.KindLiveObject, Name: object}, live)
	}
	for object, workload := range release.Workloads {
		facts.Put(fact.Key{Kind: fact.KindWorkload, Name: object}, workload)
	}
}
