package addon

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// handoverStage returns resource.Installing, resource.HandedOver or "" for an add-on.
func handoverStage(p *model.Index, observed model.Observed, addon string) string {
	record, _ := p.ClusterRecord(observed, resource.Addon{Name: addon}.ID())
	return record.Content
}

// addRecords adds a step for the record of each `addon` and `removed` block.
func (j *Judge) addRecords() {
	add := func(a resource.Addon, after ...model.StepID) {
		change, _ := a.Diff(fact.Set{}) // never fails
		step := &model.Step{Host: model.Cluster, Resource: a, After: after}
		if a.Once || a.Removed { // only a handover can appear in the plan
			step.Block = model.BlockAddon
		}
		j.Items, j.Expanded[a.ID()] = append(j.Items, model.Item{Step: step, Change: &change}), true
	}
	inv := j.Plan.Inventory
	for _, a := range inv.Addons {
		record := resource.Addon{Name: a.Name, After: component.AddonsBefore(inv, a.Name), Images: a.Images, Timeout: a.Timeout, Network: a.Name == inv.Network.Addon, Once: a.InstallOnce}
		switch gate := component.AddonGate(a.Name, nil).ID(); {
		case !j.Plan.Has(model.Cluster, gate): // -limit may exclude the add-ons
		case a.InstallOnce:
			add(record, model.NewStepID(model.Cluster, gate))
		default:
			add(record)
		}
	}
	for _, a := range inv.RemovedAddons {
		if !j.Plan.Limited {
			add(resource.Addon{Name: a.Name, Removed: true})
		}
	}
}

// leaveAlone cancels the changes of add-ons that have install_once, and returns the canceled steps.
// After the handover, nothing changes. Before the first installation begins, only missing objects
// are created, because the cluster may have the add-on already. An installation that has failed is
// repeated in full, so that a corrected inventory takes effect.
func (j *Judge) leaveAlone() map[*model.Step]bool {
	stages, left := map[string]string{}, map[*model.Step]bool{}
	for _, a := range j.Plan.Inventory.Addons {
		if stage := handoverStage(j.Plan, j.Observed, a.Name); a.InstallOnce && stage != resource.Installing {
			stages[a.Name] = stage
		}
	}
	for _, item := range j.Items {
		if name := component.AddonOf(item.Step.Resource); j.hasNewOwner(item.Step.Resource) {
			if _, once := stages[name]; once {
				stages[name] = resource.HandedOver
			}
		}
	}
	for _, item := range j.Items {
		stage, once := stages[component.AddonOf(item.Step.Resource)]
		if !once {
			continue
		}
		switch r := item.Step.Resource.(type) {
		case resource.Object:
			found, _ := j.Observed.Cluster.Object(r.ID().Name())
			r.IfMissing = r.Once
			item.Step.Resource, left[item.Step] = r, r.Once && (stage == resource.HandedOver || found.Exists)
		case resource.Release:
			found, _ := j.Observed.Cluster.Release(r.ID().Name())
			r.IfMissing = true
			item.Step.Resource, left[item.Step] = r, stage == resource.HandedOver || r.LeftAlone(found)
		case resource.Gate:
			if stage == resource.HandedOver {
				r.Asks = nil // the new owner may have replaced the workloads
				item.Step.Resource = r
			}
		}
		if left[item.Step] {
			*item.Change = resource.Change{Action: resource.NoOp}
		}
	}
	return left
}

// hasNewOwner reports whether a GitOps tool reconciles an object or a release. That tool may have
// deleted other objects of the add-on on purpose, so kinstall must not create them.
func (j *Judge) hasNewOwner(r resource.Resource) bool {
	switch r := r.(type) {
	case resource.Object:
		found, _ := j.Observed.Cluster.Object(r.ID().Name())
		return found.GitOps != "" && r.Kind != "Namespace"
	case resource.Release:
		found, _ := j.Observed.Cluster.Release(r.ID().Name())
		return gitOpsOwner(found) != ""
	}
	return false
}

// announceHandovers makes each pending handover a change of the plan.
func (j *Judge) announceHandovers() {
	recorded := j.recordedAddons()
	for _, item := range j.Items {
		a, ok := item.Step.Resource.(resource.Addon)
		if !ok {
			continue
		}
		record, _ := j.Plan.ClusterRecord(j.Observed, a.ID())
		if a.Removed {
			item.Change.Record.Images = record.Images
		}
		if !a.Once && !a.Removed || record.Content == resource.HandedOver {
			continue
		}
		action, text := resource.Update, "kinstall stops managing it; its objects and Helm history stay"
		if a.Once && j.changed[a.Name] {
			action, text = resource.Create, "installed once; kinstall then stops managing it"
		}
		if a.Once || recorded[a.Name] || recorded[""] {
			item.Change.Action, item.Change.Reasons = action, []resource.Reason{{Cause: resource.Intent, Text: text}}
		}
	}
}

// recordedAddons returns the names of the add-ons that the state files list. The name is "" for the
// objects that an earlier version of kinstall recorded without their add-on.
func (j *Judge) recordedAddons() map[string]bool {
	names := map[string]bool{}
	for id, record := range j.Plan.ClusterState(j.Observed).Resources {
		if orphan := (resource.Orphan{Was: resource.ID(id), Record: *record}); orphan.OfAddon() && !isPolicyController(orphan) {
			names[record.Addon] = true
		}
	}
	return names
}

// handedOver reports whether an orphan belongs to an add-on that kinstall no longer manages. The
// orphan is then forgotten instead of deleted. An orphan whose add-on is unknown is forgotten if
// any handover is under way, because it may belong to that add-on.
func (j *Judge) handedOver(orphan resource.Orphan) bool {
	if !orphan.OfAddon() || isPolicyController(orphan) {
		return false
	}
	name := orphan.Record.Addon
	for _, item := range j.Items {
		if a, ok := item.Step.Resource.(resource.Addon); ok && (a.Name == name || name == "" && item.Change.Changes()) {
			return a.Once || a.Removed
		}
	}
	return handoverStage(j.Plan, j.Observed, name) != "" // a host that missed the handover still has the old records
}

// keepsImage returns a function that reports whether an image belongs to an add-on that was handed
// over. In an air-gapped cluster, the add-on's pods could not start without it.
func (j *Judge) keepsImage() func(reference string) bool {
	var kept []string
	records, all := j.Plan.ClusterState(j.Observed), false
	for _, record := range records.Resources {
		if record.Content == resource.HandedOver || record.Content == resource.Installing {
			kept = append(kept, record.Images...)
		}
	}
	for item, a := range model.ChangesOf[resource.Addon](j.Items) {
		_, recorded := records.Record(string(a.ID())) // earlier versions of kinstall did not record the images
		kept, all = append(kept, item.Change.Record.Images...), all || a.Removed && !recorded
	}
	return func(reference string) bool { return all || slices.Contains(kept, reference) }
}

// checkRemovedNames refuses a `removed` block with an unknown name while another add-on is
// uninstalled. The name is probably a typo, and the user wants to keep that other add-on.
func (j *Judge) checkRemovedNames() {
	recorded := j.recordedAddons()
	for _, removed := range j.Plan.Inventory.RemovedAddons {
		for _, orphan := range model.ChangesOf[resource.Orphan](j.Items) {
			name := orphan.Record.Addon
			if !recorded[removed.Name] && name != "" && !isPolicyController(orphan) && !j.Expanded[resource.Addon{Name: name}.ID()] {
				j.Problems = append(j.Problems, model.Problem{Code: "addon-unknown-removed", Host: model.Cluster,
					Summary: fmt.Sprintf("a removed block names the unknown add-on %s, and the plan uninstalls add-on %s", removed.Name, name),
					Hint:    "correct the name in the removed block, or delete that block"})
				break
			}
		}
	}
}
