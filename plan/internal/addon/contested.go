package addon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Contested is an add-on that kinstall manages, although another tool or person has taken it
// over.
type Contested struct {
	Name    string
	Summary string // says who has taken it over
	Changes bool   // true if the delta changes or deletes any part of the add-on
}

const contestedHint = "to leave it to them, set install_once = true, or replace the addon block with `removed %q {}`. To take it back, apply with -allow-revert"

// FindContested returns the add-ons that Flux, Argo CD or `helm upgrade` has taken over. An apply
// that changes one of them needs -allow-revert.
func (c Changes) FindContested() []Contested {
	owners, changes := map[string]string{}, map[string]bool{}
	for _, item := range c.Items {
		if name, by := c.takenOverBy(item); name != "" {
			owners[name], changes[name] = cmp.Or(owners[name], by), changes[name] || item.Change.Changes()
		}
	}
	var all []Contested
	for _, name := range slices.Sorted(maps.Keys(owners)) {
		if owners[name] != "" {
			all = append(all, Contested{name, fmt.Sprintf("add-on %s was taken over by %s", name, owners[name]), changes[name]})
		}
	}
	return all
}

// takenOverBy returns the add-on of an item, and who has taken over its object or release, or "".
func (c Changes) takenOverBy(item model.Item) (addon, by string) {
	switch r := item.Step.Resource.(type) {
	case resource.Object:
		if r.Place != "" && (item.Change.Changes() || !r.Once && r.Kind != "Namespace" && !r.IfOwned) {
			return r.Owner, c.Objects[item.Step.ID()].GitOps
		}
	case resource.Release:
		if found, err := c.Observed.Cluster.Release(r.ID().Name()); err == nil && (item.Change.Changes() || !r.Once) {
			record, _ := c.Plan.ClusterRecord(c.Observed, r.ID())
			return r.Name, ReleaseOwner(found, record.Content)
		}
	case resource.Orphan:
		if !r.OfAddon() || !item.Change.Changes() {
			break
		}
		found, _ := c.Observed.Cluster.Release(r.Was.Name())
		live, _ := c.Observed.Cluster.LiveObject(r.Was.Name())
		return cmp.Or(r.Record.Addon, r.Was.Name()), cmp.Or(live.GitOps, ReleaseOwner(found, r.Record.Content))
	}
	return "", ""
}

// ReleaseOwner returns who has taken over a Helm release from kinstall, or "". The second argument
// is the release's recorded fingerprint.
func ReleaseOwner(found fact.Release, recorded string) string {
	if tool := gitOpsOwner(found); tool != "" || !found.ChangedElsewhere(recorded) {
		return tool
	}
	return fmt.Sprintf("another Helm client, which deployed revision %d (%s)", found.Revision, found.Installed)
}

// gitOpsOwner returns the tool that reconciles the objects of a release, or "".
func gitOpsOwner(found fact.Release) string {
	for _, o := range found.Objects {
		if o.Found != nil && o.Found.GitOps != "" && o.Kind != "Namespace" {
			return o.Found.GitOps
		}
	}
	return ""
}

// reportContested warns about the contested add-ons that the delta does not change. Reverted
// reports the others.
func (j *Judge) reportContested() {
	for _, c := range j.FindContested() {
		if !c.Changes {
			j.Risks = append(j.Risks, model.Problem{Code: "addon-taken-over", Host: model.Cluster, Summary: c.Summary, Hint: fmt.Sprintf(contestedHint, c.Name)})
		}
	}
}

// Reverted reports the contested add-ons that the items change.
func (c Changes) Reverted() []model.DestructiveChange {
	var all []model.DestructiveChange
	for _, a := range c.FindContested() {
		if a.Changes {
			all = append(all, model.DestructiveChange{Code: "addon-taken-over", Impact: inventory.ImpactDisruption, Summary: a.Summary + ", and this plan undoes that", Hint: fmt.Sprintf(contestedHint, a.Name)})
		}
	}
	return all
}
