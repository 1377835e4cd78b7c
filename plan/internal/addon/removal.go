package addon

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// orderDeletions makes the deletions of an add-on wait for those of the add-ons that came after it.
// It returns the deletions that can run in this apply, followed by the obsolete records of add-ons.
// A record is dropped last, because a failed removal needs it again.
func (j *Judge) orderDeletions(pruned, records []model.Item) []model.Item {
	recorded := map[string][]string{}
	for _, item := range records {
		recorded[ownerOf(item)] = item.Step.Resource.(resource.Orphan).Record.After
	}
	before := func(addon string) []string {
		return slices.Concat(recorded[addon], component.AddonsBefore(j.Plan.Inventory, addon))
	}
	heldBy := map[string]string{}
	for addon := range j.postponed {
		for _, name := range before(addon) {
			heldBy[name] = max(heldBy[name], addon)
		}
	}
	deletions := map[string][]model.StepID{}
	pruned = slices.DeleteFunc(pruned, func(item model.Item) bool {
		addon := ownerOf(item)
		if !item.Change.Changes() || heldBy[addon] == "" {
			return heldBy[addon] != "" && len(item.Step.After) > 0 // its predecessor may be postponed
		}
		j.postponeDeletion(item.Step.Resource.(resource.Orphan), "add-on "+heldBy[addon]+" must be removed first")
		return true
	})
	for _, item := range pruned {
		if item.Change.Changes() {
			deletions[ownerOf(item)] = append(deletions[ownerOf(item)], item.Step.ID())
		}
	}
	dependents := map[string][]model.StepID{}
	for addon, steps := range deletions {
		for _, name := range before(addon) {
			if !slices.Contains(before(name), addon) { // records from different applies may contradict each other
				dependents[name] = append(dependents[name], steps...)
			}
		}
	}
	for _, item := range pruned {
		if item.Change.Changes() {
			item.Step.After = slices.Concat(item.Step.After, dependents[ownerOf(item)])
		}
	}
	customResourcesFirst(pruned)
	for _, item := range records {
		// An unreachable host may still have the records of objects that were handed over.
		if addon := ownerOf(item); !j.postponed[addon] && len(j.Unreachable) == 0 {
			item.Step.After, pruned = deletions[addon], append(pruned, item)
		}
	}
	return pruned
}

func ownerOf(orphan model.Item) string { return orphan.Step.Resource.(resource.Orphan).Record.Addon }

// customResourcesFirst makes the deletions of an add-on wait for its custom resources. A custom
// resource that waits for nothing precedes the deletions of all add-ons, because its controller may
// be in an add-on that `after` does not name. A release orders its own objects.
func customResourcesFirst(pruned []model.Item) {
	var rest []model.Item
	var anywhere []model.StepID
	own := map[string][]model.StepID{}
	for _, item := range pruned {
		o, _ := resource.ParseObjectID(item.Step.Resource.ID())
		switch inRelease := slices.ContainsFunc(item.Step.After, func(id model.StepID) bool {
			return id.Kind() == resource.KindRelease && slices.ContainsFunc(pruned, func(r model.Item) bool { return r.Step.ID() == id && ownerOf(r) == ownerOf(item) })
		}); {
		case !item.Change.Changes(), inRelease:
		case !o.DeletedFirst():
			rest = append(rest, item)
		case len(item.Step.After) == 0:
			anywhere = append(anywhere, item.Step.ID())
		default:
			own[ownerOf(item)] = append(own[ownerOf(item)], item.Step.ID())
		}
	}
	for _, item := range rest {
		item.Step.After = slices.Concat(item.Step.After, anywhere, own[ownerOf(item)])
	}
}
