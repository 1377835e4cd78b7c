// Package addon compares the add-ons with the cluster. It plans the objects of Helm releases, the
// removal and the handover of add-ons, and leaves out the add-ons that would fail.
package addon

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Changes is a list of items, with the Kubernetes objects that they were compared with.
type Changes struct {
	model.View
	Items       []model.Item
	Objects     map[model.StepID]fact.Object
	Regenerated []model.StepID // Secrets for which a chart upgrade generates new values
}

// Judge plans the add-ons in three stages: Compare, Prune, and Isolate. Each stage updates Items
// and Findings.
type Judge struct {
	Changes
	model.Findings
	// Expanded holds the resources whose steps Compare adds: the objects of Helm releases, and the
	// add-ons' records.
	Expanded map[resource.ID]bool
	Blocked  []string // the add-ons that Isolate has left out

	upgrading bool // a version changes in the same apply
	blocked   map[string]model.HealthFinding
	changed   map[string]bool // add-ons that have a change
	// removed holds one deletion step for each object that a Helm release no longer
	// contains.
	removed []model.Item
	// unrendered names an add-on whose chart could not be rendered, or is "".
	unrendered string
	// uncertain maps an API group to the name of an add-on. That add-on's chart is
	// rendered again during apply, and may then produce more objects of the API group than the plan
	// shows.
	uncertain map[string]string
	// postponed holds the add-ons that have a postponed deletion.
	postponed map[string]bool
}

// Compare adds a step for each object of each Helm release to the items. It also finds the add-ons
// that can't be applied.
func Compare(v model.View, items []model.Item, upgrading bool) *Judge {
	j := &Judge{Changes: Changes{View: v, Items: items}, upgrading: upgrading, Expanded: map[resource.ID]bool{},
		blocked: map[string]model.HealthFinding{}, changed: map[string]bool{}, uncertain: map[string]string{}, postponed: map[string]bool{}}
	j.addRecords()
	leftAlone := j.leaveAlone()
	j.Objects = map[model.StepID]fact.Object{}
	owners := map[component.ObjectIdentity]string{}
	existing := map[model.StepID]string{} // maps the step of each namespace that already exists to the add-on that defines the namespace
	for _, item := range j.Items {
		if o, ok := item.Step.Resource.(resource.Object); ok && !leftAlone[item.Step] {
			found, err := j.Observed.Cluster.Object(o.ID().Name())
			if owners[component.Identify(o, found.ClusterScoped)] = o.Owner; o.IfOwned {
				delete(owners, component.Identify(o, found.ClusterScoped))
			}
			if record, _ := j.Plan.ClusterRecord(j.Observed, o.ID()); o.SelfDeleting && !found.Exists && record.Content == o.Digest() {
				*item.Change = resource.Change{Action: resource.NoOp, Record: record} // the object has run and deleted itself
			} else if err == nil {
				j.Objects[item.Step.ID()] = found
			}
			if o.Kind == "Namespace" && item.Change.Action == resource.NoOp {
				existing[item.Step.ID()] = o.Owner
			}
		}
		// An add-on need not wait for another add-on's namespace if that namespace already exists.
		if addon := component.AddonOf(item.Step.Resource); addon != "" {
			item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id model.StepID) bool { return existing[id] != "" && existing[id] != addon })
		}
	}
	for i := 0; i < len(j.Items); i++ {
		item := j.Items[i]
		if _, ok := item.Step.Resource.(resource.Release); ok && !leftAlone[item.Step] {
			before, after := j.expand(item, j.Items[:i], owners)
			j.Items = slices.Insert(slices.Insert(j.Items, i+1, after...), i, before...)
			j.noteChanges(slices.Concat(before, after)...)
			i += len(before) + len(after)
		}
		j.noteChanges(item)
	}
	j.announceHandovers()
	return j
}

func (j *Judge) noteChanges(items ...model.Item) {
	for _, item := range items {
		if name := component.AddonOf(item.Step.Resource); name != "" && item.Change.Changes() {
			j.changed[name] = true
		}
	}
}

// block records the first reason why an add-on can't be applied.
func (j *Judge) block(addon, cause, hint string) {
	if _, known := j.blocked[addon]; !known {
		j.blocked[addon] = model.HealthFinding{Code: "addon-broken", Host: model.Cluster, Summary: fmt.Sprintf("add-on %s is not applied: %s", addon, cause), Hint: hint}
	}
}

func crdGroup(o resource.Object) string {
	if _, group, _ := strings.Cut(o.Name, "."); o.Kind == "CustomResourceDefinition" {
		return group
	}
	return ""
}

// expand returns a step for each Kubernetes object of the Helm release in item. The first result
// holds the objects from the chart's crds folders, which kinstall applies before the release. The
// second result holds all other objects.
//
// The parameter "earlier" lists the items that precede the release in the delta.
func (j *Judge) expand(item model.Item, earlier []model.Item, owners map[component.ObjectIdentity]string) (crds, objects []model.Item) {
	release, _ := item.Step.Resource.(resource.Release)
	found, err := j.Observed.Cluster.Release(release.ID().Name())
	start := item.Step.After
	addon := j.Plan.Inventory.Addons[slices.IndexFunc(j.Plan.Inventory.Addons, func(a *inventory.Addon) bool { return a.Name == release.Name })]
	deferred := j.deferRelease(item, found, earlier)
	switch {
	case (err != nil || found.Preview || found.Failed != "") && len(found.Objects) == 0:
		j.unrendered = release.Name
	case deferred || found.Preview || found.Failed != "":
		for _, group := range found.Groups {
			if strings.Contains(group, ".") { // a preview already includes the built-in API groups
				j.uncertain[group] = release.Name
			}
		}
	}
	if found.Running {
		j.block(release.Name, runningOperation(found), fmt.Sprintf("apply again when it has ended. If it was killed, end it with `helm rollback %[1]s -n %[2]s` or `helm uninstall %[1]s -n %[2]s`, or wait for an hour", release.Name, release.Namespace))
	}
	if found.Failed != "" && !deferred {
		j.block(release.Name, fmt.Sprintf("its chart can't be rendered for this cluster: %s (%s)", found.Failed, release.Place),
			"correct the values, or list the add-on that the chart needs in `after`")
	}
	add := func(o fact.ReleaseObject, r resource.Object, after []model.StepID) model.Item {
		r.APIVersion, r.Kind, r.Namespace, r.Name, r.Manifest, r.YAML = o.APIVersion, o.Kind, o.Namespace, o.Name, o.Manifest, o.YAML
		r.Addon, r.Owner, r.Place, r.Conditional = true, release.Name, release.Place, true
		r.Once, r.Ignore = release.Once, addon.IgnoredFields(o.Kind, o.Name)
		change, _ := r.Compare(o.Found) // Compare returns no error if r.Conditional is set
		added := model.Item{Step: &model.Step{Host: model.Cluster, Resource: r, After: after, Block: model.BlockAddon}, Change: &change}
		if o.Found != nil {
			j.Objects[added.Step.ID()] = *o.Found
		} else if !found.Preview {
			change.Reasons = []resource.Reason{{Cause: resource.Unknown, Text: "a preview; the chart is rendered during apply"}}
		}
		return added
	}
	claim := func(o fact.ReleaseObject) (owner string, taken bool) {
		id := component.Identify(resource.ObjectOf(o), o.Found != nil && o.Found.ClusterScoped)
		if owner, taken = owners[id]; !taken {
			owners[id] = release.Name
		}
		return owner, taken
	}
	var outdated []string
	for _, o := range found.CRDs {
		if _, taken := claim(o); !taken { // as in Helm, the first definition wins
			crds = append(crds, add(o, resource.Object{IfOwned: true, IfMissing: release.IfMissing}, start))
			if o.Found != nil && !o.Found.Managed && len(o.Found.Differences) > 0 {
				outdated = append(outdated, o.Name)
			}
		}
	}
	if len(outdated) > 0 {
		j.Risks = append(j.Risks, model.Problem{Code: "addon-crds-differ", Host: model.Cluster,
			Summary: fmt.Sprintf("add-on %s: these CRDs differ from the chart's, and are not updated because kinstall did not create them: %s", release.Name, strings.Join(outdated, ", ")),
			Hint:    "to update them now and in later applies: `helm show crds CHART | kubectl apply --server-side --force-conflicts --field-manager kinstall -f -`"})
	}
	item.Step.After = model.SortedIDs(slices.Concat(item.Step.After, model.StepsOf(crds, anyItem)))
	byHelm := item.Change.Changes()
	for _, o := range found.Objects {
		added := add(o, resource.Object{Release: release.ID().Name(), ByHelm: byHelm}, []model.StepID{item.Step.ID()})
		title := added.Step.Resource.(resource.Object).Title()
		if other := j.Objects[added.Step.ID()].Release; other != "" && other != release.ID().Name() && byHelm && !ManagesRelease(j.View, other) {
			j.block(release.Name, fmt.Sprintf("%s belongs to the Helm release %s", title, other), "give the add-on the name and the namespace of that release to adopt it, or uninstall that release")
		}
		switch owner, taken := claim(o); {
		case taken && owner != release.Name && o.Kind != "Namespace" && o.Kind != "CustomResourceDefinition" && byHelm:
			j.block(release.Name, fmt.Sprintf("its chart has %s, which %s also defines", title, ownerName(owner)), "remove the object from one of them")
		case taken, j.Plan.Has(model.Cluster, added.Step.Resource.ID()): // add no second step for an object, such as the release's namespace, that already has a step
		case deferred && found.Action == "" && !found.Preview && o.Found != nil:
			*added.Change = resource.Change{Action: resource.NoOp} // if the object still differs after this apply, the next plan shows the difference
			fallthrough
		default:
			objects = append(objects, added)
		}
		if o.Regenerated {
			j.Regenerated = append(j.Regenerated, added.Step.ID())
		}
	}
	for _, name := range found.Removed {
		j.removed = append(j.removed, removedFrom(item, release.Name, name))
	}
	for _, added := range slices.Concat(crds, objects) {
		j.Expanded[added.Step.Resource.ID()] = true
	}
	j.extendGate(release.Name, slices.Concat(crds, objects))
	return crds, objects
}

func runningOperation(found fact.Release) string {
	return fmt.Sprintf("another Helm operation may be running: revision %d has the status %s", found.Revision, found.Status)
}

func anyItem(model.Item) bool { return true }

func ownerName(addon string) string {
	if addon == "" {
		return "kinstall"
	}
	return "add-on " + addon
}

// ManagesRelease reports whether a release (NAMESPACE/NAME) is in the inventory or was recorded by
// an earlier apply.
func ManagesRelease(v model.View, name string) bool {
	id := resource.NewID(resource.KindRelease, name)
	_, recorded := v.Plan.ClusterRecord(v.Observed, id)
	return recorded || v.Plan.Has(model.Cluster, id)
}

// deferRelease decides whether a chart must be rendered during apply instead of now, and reports
// the decision. Rendering is deferred if earlier steps may change the chart's output, for example
// by creating a CRD that the chart uses.
func (j *Judge) deferRelease(item model.Item, found fact.Release, earlier []model.Item) bool {
	release, _ := item.Step.Resource.(resource.Release)
	var cause string
	for _, e := range earlier {
		o, ok := e.Step.Resource.(resource.Object)
		if ok && (e.Change.Action == resource.Create || e.Change.Action == resource.Deferred) && slices.Contains(found.Groups, crdGroup(o)) {
			item.Step.After = model.SortedIDs(append(slices.Clone(item.Step.After), e.Step.ID()))
			cause = fmt.Sprintf("the chart is rendered when the CRDs of add-on %s exist", o.Owner)
		}
	}
	if found.Action == fact.Install && found.Revision == 0 || found.Failed != "" {
		for _, name := range component.AddonsBefore(j.Plan.Inventory, release.Name) {
			if j.changed[name] {
				cause = "the chart is rendered when add-on " + name + " is ready"
			}
		}
	}
	manifestChanges := slices.ContainsFunc(earlier, func(e model.Item) bool {
		o, ok := e.Step.Resource.(resource.Object)
		return ok && o.Owner == release.Name && !o.IfOwned && e.Change.Changes()
	})
	if cause == "" && found.Failed != "" && (j.upgrading || manifestChanges) {
		cause = "the chart can't be rendered yet: " + found.Failed
	}
	if cause != "" && !found.Preview {
		item.Change.Action, item.Change.Reasons = resource.Deferred, []resource.Reason{{Cause: resource.Unknown, Text: cause}}
	}
	return cause != ""
}

// extendGate makes an add-on's health check wait for the given objects of the add-on's Helm
// release. The health check then also requires the pods of those objects to be ready.
func (j *Judge) extendGate(addon string, items []model.Item) {
	id := component.AddonGate(addon, nil).ID()
	at := slices.IndexFunc(j.Items, func(item model.Item) bool { return item.Step.Host == model.Cluster && item.Step.Resource.ID() == id })
	step := j.Items[at].Step
	gate, _ := step.Resource.(resource.Gate)
	gate.Asks = slices.Clone(gate.Asks)
	for _, item := range items {
		// Skip the workloads that Helm applies. Helm's actual workloads may differ from the planned
		// ones, so the release's own step reports them during apply.
		if o, _ := item.Step.Resource.(resource.Object); o.Workload() && !o.ByHelm {
			gate.Asks = append(gate.Asks, fact.Query{Kind: fact.KindWorkload, Name: o.ID().Name()})
		}
	}
	step.Resource, step.After = gate, model.SortedIDs(slices.Concat(step.After, model.StepsOf(items, anyItem)))
}
