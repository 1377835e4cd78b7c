package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// A ContestedAddon is an add-on that kinstall manages, although another tool or person has taken it
// over.
type ContestedAddon struct {
	Name    string
	Summary string // says who has taken it over
	Changes bool   // true if the delta changes or deletes any part of the add-on
}

const contestedHint = "to leave it to them, set install_once = true, or replace the addon block with `removed %q {}`. To take it back, apply with -allow-revert"

// ContestedAddons returns the add-ons that Flux, Argo CD or `helm upgrade` has taken over. An apply
// that changes one of them needs -allow-revert.
func (d *Delta) ContestedAddons() []ContestedAddon {
	owners, changes := map[string]string{}, map[string]bool{}
	for _, item := range d.Items {
		if name, by := d.takenOverBy(item); name != "" {
			owners[name], changes[name] = cmp.Or(owners[name], by), changes[name] || item.Change.Changes()
		}
	}
	var all []ContestedAddon
	for _, name := range slices.Sorted(maps.Keys(owners)) {
		if owners[name] != "" {
			all = append(all, ContestedAddon{name, fmt.Sprintf("add-on %s was taken over by %s", name, owners[name]), changes[name]})
		}
	}
	return all
}

// takenOverBy returns the add-on of an item, and who has taken over its object or release, or "".
func (d *Delta) takenOverBy(item Item) (addon, by string) {
	switch r := item.Step.Resource.(type) {
	case resource.Object:
		if r.Place != "" && (item.Change.Changes() || !r.Once && r.Kind != "Namespace" && !r.IfOwned) {
			return r.Owner, d.objects[item.Step.ID()].GitOps
		}
	case resource.Release:
		if found, err := d.Observed.Cluster.Release(r.ID().Name()); err == nil && (item.Change.Changes() || !r.Once) {
			record, _ := d.Plan.clusterRecord(d.Observed, r.ID())
			return r.Name, ReleaseOwner(found, record.Content)
		}
	case resource.Orphan:
		if !r.OfAddon() || !item.Change.Changes() {
			break
		}
		found, _ := d.Observed.Cluster.Release(r.Was.Name())
		live, _ := d.Observed.Cluster.LiveObject(r.Was.Name())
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

// reportContested warns about the contested add-ons that the delta does not change. Destructive
// reports the others.
func (j *addonJudge) reportContested() {
	for _, c := range j.ContestedAddons() {
		if !c.Changes {
			j.Risks = append(j.Risks, Problem{Host: Cluster, Summary: c.Summary, Hint: fmt.Sprintf(contestedHint, c.Name)})
		}
	}
}

func (d *Delta) revertedAddons() []DestructiveChange {
	var all []DestructiveChange
	for _, c := range d.ContestedAddons() {
		if c.Changes {
			all = append(all, DestructiveChange{ImpactDisruption, c.Summary + ", and this plan undoes that", fmt.Sprintf(contestedHint, c.Name)})
		}
	}
	return all
}
