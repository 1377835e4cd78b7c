package addon

import (
	"maps"
	"regexp"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Deleted reports the data and the credentials that kinstall or Helm deletes or replaces.
func (c Changes) Deleted() []model.DestructiveChange {
	var accounts, hooks, secrets []string
	for item, orphan := range model.ChangesOf[resource.Orphan](c.Items) {
		switch o, isObject := resource.ParseObjectID(orphan.Was); {
		case orphan.Was.Kind() == resource.KindRelease && len(item.Change.Fields) > 0:
			hooks = append(hooks, orphan.Was.Name())
		case isObject && o.Kind == "ServiceAccount" && orphan.OfAddon():
			accounts = append(accounts, o.Title())
		}
	}
	for item, o := range model.ChangesOf[resource.Object](c.Items) {
		if slices.Contains(c.Regenerated, item.Step.ID()) {
			secrets = append(secrets, o.Title())
		}
	}
	return slices.Concat(
		model.DestructiveFor("objects-deleted", c.removedData(), inventory.ImpactDataLoss, "objects that may hold data are deleted: %s", "to keep them, put their manifests back into the add-on, or replace the addon block with a `removed` block"),
		model.DestructiveFor("delete-hooks", hooks, inventory.ImpactDataLoss, "the delete hooks of these releases run, and may delete data: %s", "`helm get hooks NAME -n NAMESPACE` shows what they do"),
		model.DestructiveFor("hooks-replace-objects", slices.Sorted(maps.Values(c.replacedByHooks())), inventory.ImpactDataLoss, "Helm hooks delete these objects, and recreate them with new content: %s",
			"copy their data first. Many charts can use an existing Secret instead of generating one"),
		model.DestructiveFor("service-accounts-deleted", accounts, inventory.ImpactCredentials, "the tokens of deleted service accounts stop working: %s", ""),
		model.DestructiveFor("secrets-regenerated", secrets, inventory.ImpactCredentials, "the chart generates new values for %s", "to keep the current ones, set them in the add-on's values"))
}

// replacedByHooks returns the names of the objects that hooks replace, by UID.
func (c Changes) replacedByHooks() map[string]string {
	all := map[string]string{}
	for _, r := range model.ChangesOf[resource.Release](c.Items) {
		found, _ := c.Observed.Cluster.Release(r.ID().Name())
		maps.Copy(all, found.Replaced)
	}
	return all
}

// DeletedData names the objects with data whose deletion the destructive changes announce.
func (c Changes) DeletedData() []string {
	data, _ := c.dependents()
	return slices.Concat(data, c.removedData(), slices.Collect(maps.Values(c.replacedByHooks())))
}

// generatedSecret matches the ID of a Secret whose name ends in kustomize's hash of its content.
var generatedSecret = regexp.MustCompile(`^(v1/Secret/.*)-[2456789bcdfghkmt]{10}$`)

// removedData names the objects with data that the delta itself deletes. It omits a generated Secret
// that has a successor, because that is how kustomize edits a Secret.
func (c Changes) removedData() (titles []string) {
	successors := map[string]bool{}
	for _, o := range model.ChangesOf[resource.Object](c.Items) {
		if match := generatedSecret.FindStringSubmatch(o.ID().Name()); match != nil {
			successors[match[1]] = true
		}
	}
	for _, orphan := range model.ChangesOf[resource.Orphan](c.Items) {
		if match := generatedSecret.FindStringSubmatch(orphan.Was.Name()); match != nil && successors[match[1]] {
			continue
		}
		if o, isObject := resource.ParseObjectID(orphan.Was); isObject && o.HoldsData() {
			titles = append(titles, o.Title())
		}
	}
	return titles
}

// dependents returns the data that controllers delete as a consequence of the delta, and why the
// list may be incomplete.
func (c Changes) dependents() (data, unchecked []string) {
	for item := range model.ChangesOf[resource.Object](c.Items) {
		data = append(data, c.Objects[item.Step.ID()].Deletes...)
	}
	direct := c.replacedByHooks()
	for _, orphan := range model.ChangesOf[resource.Orphan](c.Items) {
		if live, err := c.Observed.Cluster.LiveObject(orphan.Was.Name()); err == nil {
			direct[live.UID] = orphan.Was.Name()
		}
	}
	graph, _ := c.Observed.Cluster.Dependents()
	deleted := maps.Clone(direct)
	for more := len(direct) > 0; more; {
		more = false
		for uid, owners := range graph.Owners {
			if _, known := deleted[uid]; !known && !slices.ContainsFunc(owners, func(owner string) bool { _, gone := deleted[owner]; return !gone }) {
				if deleted[uid], more = "", true; graph.Data[uid] != "" {
					data = append(data, graph.Data[uid])
				}
			}
		}
	}
	if len(direct) > 0 && graph.Failed != "" {
		unchecked = []string{graph.Failed}
	}
	slices.Sort(data)
	return slices.Compact(data), unchecked
}

// DeletedByKubernetes reports the data that controllers delete as a consequence of the delta.
func (c Changes) DeletedByKubernetes() []model.DestructiveChange {
	data, unchecked := c.dependents()
	return slices.Concat(
		model.DestructiveFor("dependents-deleted", data, inventory.ImpactDataLoss, "as a consequence of this plan, Kubernetes deletes %s",
			"back up the data first. To keep an object, remove its ownerReferences, or set the retention or reclaim policy to Retain in an earlier apply"),
		model.DestructiveFor("dependents-unknown", unchecked, inventory.ImpactDataLoss, "kinstall could not check which volumes and Secrets Kubernetes deletes with their owners: %s", "fix the cause, and plan again"))
}
