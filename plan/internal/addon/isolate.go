package addon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// findBroken reports the add-ons whose pods are not ready, and blocks the add-ons that would fail.
func (j *Judge) findBroken() {
	unready := map[string]bool{}
	for _, item := range j.Items {
		o, ok := item.Step.Resource.(resource.Object)
		if !ok || !o.Addon || o.IfMissing && !item.Change.Changes() {
			continue
		}
		j.reportTerminating(o, j.Objects[item.Step.ID()].Finalizers)
		if found, err := j.Observed.Cluster.Workload(o.ID().Name()); err == nil && found.Trouble != "" && !item.Change.Changes() {
			unready[o.Owner] = true
			j.Health = append(j.Health, model.HealthFinding{Code: "addon-not-ready", Host: model.Cluster, Summary: o.Title() + ": " + found.Trouble,
				Hint: cmp.Or(fact.Hint(found.Trouble), "`"+kubectl("describe", o)+"` shows its events")})
		}
		if item.Change.Action == resource.Deferred {
			j.checkRefusal(item, o, j.Objects[item.Step.ID()])
		}
	}
	for _, a := range j.Plan.Inventory.Addons {
		for _, name := range component.AddonsBefore(j.Plan.Inventory, a.Name) {
			if !j.changed[a.Name] || !unready[name] || j.changed[name] {
				continue
			}
			if !slices.ContainsFunc(j.Items, changesHost) {
				j.block(a.Name, fmt.Sprintf("it comes after add-on %s, whose pods are not ready", name), "apply again when they are")
			} else if gate := model.ItemsByID(j.Items)[model.NewStepID(model.Cluster, component.AddonGate(name, nil).ID())]; gate != nil {
				gate.Change.Action = resource.Wait // the changes on the hosts may fix the add-on
			}
		}
	}
}

// kubectl returns the kubectl command line that runs a verb on one object.
func kubectl(verb string, o resource.Object) string {
	command := "kubectl " + verb + " " + strings.ToLower(o.Kind) + " " + o.Name
	if o.Namespace != "" {
		command += " -n " + o.Namespace
	}
	return command
}

// checkRefusal blocks an object's add-on if the API server rejected the object in a dry run. The
// add-on is not blocked if another change of this apply may remove the cause of the rejection.
func (j *Judge) checkRefusal(item model.Item, o resource.Object, found fact.Object) {
	anyChange := func(is func(model.Item) bool) bool {
		return slices.ContainsFunc(j.Items, func(other model.Item) bool {
			return other.Step.Host == model.Cluster && other.Change.Changes() && j.Objects[other.Step.ID()].Failed == "" && is(other)
		})
	}
	switch {
	case found.Failed != "" && !anyChange(mayRepairWebhook):
		j.block(o.Owner, fmt.Sprintf("%s can't be changed now: %s (%s)", o.Title(), found.Failed, o.Place), "fix the webhook or policy that the message names, and apply again")
	case found.Failed != "":
		// A webhook or policy fails now, but another change may fix it. The apply retries this
		// object until the timeout. Remove the edges that make other steps wait for this object,
		// because one of those steps may be the fix.
		for _, other := range j.Items {
			_, isGate := other.Step.Resource.(resource.Gate)
			if i := slices.Index(other.Step.After, item.Step.ID()); i >= 0 && !isGate && component.AddonOf(other.Step.Resource) != "" {
				other.Step.After = model.SortedIDs(slices.Concat(other.Step.After[:i], other.Step.After[i+1:], item.Step.After))
			}
			if deletesWebhook(other) {
				gate := model.NewStepID(model.Cluster, component.AddonGate(o.Owner, nil).ID())
				other.Step.After = slices.DeleteFunc(slices.Clone(other.Step.After), func(id model.StepID) bool { return id == gate })
			}
		}
	case found.Refused == "", j.upgrading: // after an upgrade, the newer API servers may accept the object
	case anyChange(func(other model.Item) bool { return mayChangeRefusal(other, o) }):
	case found.Immutable:
		j.block(o.Owner, fmt.Sprintf("%s: %s (%s)", o.Title(), found.Refused, o.Place),
			fmt.Sprintf("undo the change, or replace the object, which stops its pods and loses any data in it: run `%s`, then apply again", kubectl("delete", o)))
	default:
		j.block(o.Owner, fmt.Sprintf("%s: the API server refuses it: %s (%s)", o.Title(), found.Refused, o.Place), "correct the manifest or the values")
	}
}

// mayChangeRefusal reports whether the given change may make the API server accept the object o,
// which it rejects now. This is true for a change to the object's CRD. It is also true for an
// upgrade of the object's Helm release if a pre-upgrade hook runs, because the hook may delete the
// existing object.
func mayChangeRefusal(change model.Item, o resource.Object) bool {
	switch r := change.Step.Resource.(type) {
	case resource.Object:
		return crdGroup(r) != "" && crdGroup(r) == o.Group()
	case resource.Release:
		return r.ID().Name() == o.Release && slices.ContainsFunc(change.Change.Fields, func(f resource.Field) bool { return f.Name == "pre-upgrade hook" })
	}
	return false
}

// mayRepairWebhook reports whether a change may fix a failing webhook. This is true if the change
// deletes a webhook configuration. It is also true if the change applies any object, because that
// object may be part of the webhook's server.
func mayRepairWebhook(change model.Item) bool {
	_, applied := change.Step.Resource.(resource.Object)
	return applied || deletesWebhook(change)
}

func deletesWebhook(change model.Item) bool {
	o, _ := resource.ParseObjectID(change.Step.Resource.ID())
	return change.Change.Action == resource.Delete && o.Group() == "admissionregistration.k8s.io"
}

func changesHost(item model.Item) bool {
	return item.Change.Changes() && item.Step.Host != model.Cluster && item.Step.Host != model.Operator
}

// Isolate takes the ordered items, and returns those that don't depend on a blocked add-on.
func (j *Judge) Isolate(ordered []model.Item) []model.Item {
	j.Items = ordered
	j.dropBlocked()
	j.reportContested()
	return j.Items
}

// dropBlocked removes the blocked add-ons from the delta, together with the add-ons, deletions and
// user steps that depend on them. It must run after all edges have been added.
func (j *Judge) dropBlocked() {
	if len(j.blocked) == 0 {
		return
	}
	items, dropped := model.ItemsByID(j.Items), map[model.StepID]string{} // dropped maps a step to the add-on that blocks it
	for more := true; more; {
		more = false
		for _, item := range j.Items {
			id, addon := item.Step.ID(), component.AddonOf(item.Step.Resource)
			_, orphan := item.Step.Resource.(resource.Orphan)
			orphan = orphan && (id.Kind() == resource.KindObject || id.Kind() == resource.KindRelease || id.Kind() == resource.KindAddon || id.Kind() == resource.KindPolicyRules)
			if dropped[id] != "" || addon == "" && !orphan && item.Step.User == nil {
				continue
			}
			cause := addon
			if _, blocked := j.blocked[addon]; !blocked {
				cause = neededCause(item, items, dropped)
			}
			if cause == "" {
				continue
			}
			if dropped[id], more = cause, true; addon != "" && j.changed[addon] {
				j.block(addon, "it comes after add-on "+cause, "")
			}
		}
	}
	j.Items = slices.DeleteFunc(j.Items, func(item model.Item) bool { return dropped[item.Step.ID()] != "" })
	for _, item := range j.Items {
		if isDropped := func(id model.StepID) bool { return dropped[id] != "" }; slices.ContainsFunc(item.Step.After, isDropped) {
			item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), isDropped)
		}
	}
	j.Regenerated = slices.DeleteFunc(j.Regenerated, func(id model.StepID) bool { return dropped[id] != "" })
	for _, name := range slices.Sorted(maps.Keys(j.blocked)) {
		j.Blocked, j.Health = append(j.Blocked, name), append(j.Health, j.blocked[name])
	}
}

// neededCause returns the add-on that blocks one of an item's dependencies, or "".
func neededCause(item model.Item, items map[model.StepID]*model.Item, dropped map[model.StepID]string) string {
	release, isRelease := item.Step.Resource.(resource.Release)
	for _, id := range item.Step.After {
		if dropped[id] != "" && (!isRelease || !release.Prefers(items[id].Step.Resource)) {
			return dropped[id]
		}
	}
	return ""
}
