package addon

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// removedFrom returns the step that deletes an object which a Helm release no longer contains.
// Normally Helm itself deletes the object. The step exists to show the deletion in the plan, and to
// delete the object if Helm did not.
func removedFrom(release model.Item, addon, name string) model.Item {
	orphan := resource.Orphan{Was: resource.NewID(resource.KindObject, name), Record: resource.Object{Addon: true, Owner: addon}.Remembered()}
	change, _ := orphan.Diff(fact.Set{}) // never fails
	return model.Item{Step: &model.Step{Host: model.Cluster, Resource: orphan, After: []model.StepID{release.Step.ID()}}, Change: &change}
}

// wantedObjects is an index of the Kubernetes objects that the inventory still defines. It maps an
// object's UID or name to the step that manages the object.
type wantedObjects struct {
	byUID map[string]model.StepID
	// byName lists each object twice: with its namespace and without. When the index is built,
	// kinstall does not know yet whether the object is namespaced or cluster-scoped.
	byName map[component.ObjectIdentity]model.StepID
}

func (j *Judge) wantedObjects() wantedObjects {
	w := wantedObjects{map[string]model.StepID{}, map[component.ObjectIdentity]model.StepID{}}
	add := func(o resource.Object, step model.StepID) {
		w.byName[component.Identify(o, false)], w.byName[component.Identify(o, true)] = step, step
	}
	for _, item := range j.Items {
		switch r := item.Step.Resource.(type) {
		case resource.Object:
			add(r, item.Step.ID())
			w.byUID[j.Objects[item.Step.ID()].UID] = item.Step.ID()
		case resource.Release:
			// Earlier versions of kinstall applied a chart's hooks and Helm's release Secret as
			// ordinary objects. Assign those objects to the release, so that they are not deleted.
			add(resource.Object{APIVersion: "v1", Kind: "Secret", Namespace: r.Namespace, Name: "sh.helm.release.v1." + r.Name + ".v1"}, item.Step.ID())
			found, _ := j.Observed.Cluster.Release(r.ID().Name())
			for _, name := range found.HookObjects {
				o, _ := resource.ParseObjectID(resource.NewID(resource.KindObject, name))
				add(o, item.Step.ID())
			}
		}
	}
	delete(w.byUID, "")
	return w
}

func (j *Judge) wantedBy(w wantedObjects, id resource.ID) model.StepID {
	o, _ := resource.ParseObjectID(id)
	live, _ := j.Observed.Cluster.LiveObject(id.Name())
	if step, ok := w.byUID[live.UID]; ok {
		return step
	}
	return w.byName[component.Identify(o, live.ClusterScoped)]
}

// Prune plans the deletion of the Kubernetes objects and Helm releases that were removed from the
// inventory (the orphans). It adds the add-ons' deletion steps to the delta, and returns the
// remaining orphans.
//
// An object is not deleted if the inventory still has it under another ID. In that case, only the
// old ID is removed from the state file, after the object's new step has run.
func (j *Judge) Prune(orphans []model.Item) (others []model.Item) {
	wanted, seen := j.wantedObjects(), map[model.StepID]bool{}
	for _, item := range j.Items {
		if item.Step.Host == model.Cluster {
			seen[item.Step.ID()] = true
		}
	}
	var objects, pruned, records []model.Item
	keepsImage := j.keepsImage()
	for _, item := range orphans {
		orphan, _ := item.Step.Resource.(resource.Orphan)
		switch kind := orphan.Was.Kind(); {
		case kind == resource.KindAddon:
			records = append(records, item)
		case kind == resource.KindImage && keepsImage(orphan.Was.Name()):
			*item.Change = resource.Change{Action: resource.NoOp}
			others = append(others, item)
		case j.handedOver(orphan):
			*item.Change = resource.Change{Action: resource.NoOp}
			pruned, seen[item.Step.ID()] = append(pruned, item), true
		case kind == resource.KindObject:
			objects = append(objects, item)
		case kind == resource.KindRelease:
			if j.uninstall(item, wanted) {
				pruned = append(pruned, item)
			}
		default:
			others = append(others, item)
		}
	}
	for _, item := range slices.Concat(j.removed, objects) {
		orphan, _ := item.Step.Resource.(resource.Orphan)
		live, err := j.Observed.Cluster.LiveObject(orphan.Was.Name())
		o, _ := resource.ParseObjectID(orphan.Was)
		step, claimant := j.wantedBy(wanted, orphan.Was), cmp.Or(j.unrendered, j.uncertain[o.Group()])
		if seen[item.Step.ID()] {
			continue
		}
		seen[item.Step.ID()] = true
		switch {
		case step != "":
			item.Step.After = model.SortedIDs(append(item.Step.After, step))
			fallthrough
		case err == nil && live.UID == "":
			item.Change.Action, item.Change.Reasons = resource.NoOp, nil
		case !orphan.OfAddon(), isPolicyController(orphan):
			others = append(others, item)
			continue
		case claimant != "":
			j.postponeDeletion(orphan, "the chart of add-on "+claimant+" is not rendered yet, and may contain it")
			continue
		case live.Keep || orphan.Stays():
			item.Change.Action, item.Change.Reasons = resource.NoOp, nil
			j.Risks = append(j.Risks, retainedObjectWarning(orphan.Was))
		default:
			item.Change.Evidence = live.UID
			j.reportTerminating(o, live.Finalizers)
		}
		pruned = append(pruned, item)
	}
	pruned = j.orderDeletions(pruned, records)
	// A deletion waits for the API servers and for the health check of its own add-on, so that the
	// add-on's new objects are ready first. It does not wait for other add-ons.
	servers := model.APIServerGates(j.Items)
	for _, item := range pruned {
		orphan, _ := item.Step.Resource.(resource.Orphan)
		after := slices.Concat(item.Step.After, servers)
		if gate := model.NewStepID(model.Cluster, component.AddonGate(orphan.Record.Addon, nil).ID()); seen[gate] {
			after = append(after, gate)
		}
		item.Step.After = model.SortedIDs(after)
	}
	j.Items = append(j.Items, pruned...)
	j.checkRemovedNames()
	j.findBroken()
	return others
}

func (j *Judge) reportTerminating(o resource.Object, finalizers string) {
	if finalizers != "" {
		j.Health = append(j.Health, model.HealthFinding{Code: "addon-terminating", Host: model.Cluster, Summary: fmt.Sprintf("%s is Terminating, and waits for the finalizers %s", o.Title(), finalizers),
			Hint: "check the controller that owns each finalizer. To skip its cleanup: `" + kubectl("patch", o) + ` --type merge -p '{"metadata":{"finalizers":null}}'` + "`"})
	}
}

// isPolicyController reports whether an orphan is an object of kube-router, the network policy
// controller. kube-router's firewall rules on the hosts are removed only after these objects.
//
// Earlier versions of kinstall did not record which add-on an object belongs to, so the function
// also checks the object's name.
func isPolicyController(orphan resource.Orphan) bool {
	o, _ := resource.ParseObjectID(orphan.Was)
	return orphan.Record.Addon == component.PolicyAddon || orphan.Record.Addon == "" && o.Name == "kube-router"
}

func (j *Judge) postponeDeletion(orphan resource.Orphan, why string) {
	id := orphan.Was
	j.postponed[orphan.Record.Addon] = true
	j.Risks = append(j.Risks, model.Problem{Code: "addon-not-pruned", Host: model.Cluster, Summary: fmt.Sprintf("%s %s was removed from the inventory, but this apply does not delete it: %s", id.Kind(), id.Name(), why)})
}

// uninstall fills in the details of the item that uninstalls a Helm release, such as the hooks that
// will run. It returns false if the uninstall is postponed. The item must then be left out of the
// delta.
func (j *Judge) uninstall(item model.Item, wanted wantedObjects) bool {
	orphan, _ := item.Step.Resource.(resource.Orphan)
	found, err := j.Observed.Cluster.Release(orphan.Was.Name())
	switch {
	case err != nil:
		j.postponeDeletion(orphan, "the API server does not answer")
	case found.Failed != "":
		j.postponeDeletion(orphan, found.Failed)
	case found.Running:
		j.postponeDeletion(orphan, runningOperation(found))
	case j.unrendered != "":
		j.postponeDeletion(orphan, "the chart of add-on "+j.unrendered+" is not rendered yet, and may contain its objects")
	case found.Action == "": // the release is already uninstalled
		*item.Change = resource.Change{Action: resource.NoOp}
		return true
	default:
		item.Change.Fields, item.Change.Evidence = resource.HookFields(found.Hooks), fmt.Sprintf("revision %d", found.Revision)
		moved := found.Moved
		for _, name := range found.Removed {
			removal := removedFrom(item, orphan.Record.Addon, name)
			o, _ := resource.ParseObjectID(removal.Step.Resource.ID())
			j.removed = append(j.removed, removal)
			if step := j.wantedBy(wanted, o.ID()); step != "" && o.Kind != "Namespace" {
				// Another add-on takes over this object. Wait for that add-on's step, so that this
				// release stays installed if the step fails.
				item.Step.After, moved = append(item.Step.After, step), true
			}
		}
		if moved && len(found.Hooks) > 0 {
			// Skip the release's delete hooks. The application continues to run under another
			// add-on, and a hook could destroy its data.
			item.Change.Fields = nil
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Intent, Text: "its hooks do not run, because the inventory still has some of its objects"})
		}
		return true
	}
	return false
}

func retainedObjectWarning(id resource.ID) model.Problem {
	o, _ := resource.ParseObjectID(id)
	return model.Problem{Code: "addon-data-kept", Host: model.Cluster, Summary: fmt.Sprintf("%s %s of an add-on stays on the cluster. Deleting it loses all objects and data in it, so back them up first. When nobody needs it: %s", o.Kind, o.Name, kubectl("delete", o))}
}
