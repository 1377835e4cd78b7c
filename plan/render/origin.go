package render

import (
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// The method remember adds the position of an inventory block to doc.Blocks.
func (doc *Document) remember(d *plan.Delta, block string) {
	place := d.Plan.Inventory.Places[block]
	if block == "" || place == "" {
		return
	}
	if doc.Blocks == nil {
		doc.Blocks = map[string]string{}
	}
	doc.Blocks[block] = place
}

// readersOf maps each step, such as a configuration file, to the units and static pods that read
// it. It covers only hosts that have changes.
func readersOf(d *plan.Delta) map[plan.StepID][]plan.StepID {
	changed := map[string]bool{}
	for i := range d.Items {
		if d.Items[i].Change.Changes() {
			changed[d.Items[i].Step.Host] = true
		}
	}
	readers := map[plan.StepID][]plan.StepID{}
	for i := range d.Items {
		step := d.Items[i].Step
		if !changed[step.Host] {
			continue
		}
		for _, input := range resource.InputsOf(step.Resource) {
			id := plan.NewStepID(step.Host, input.ID())
			readers[id] = append(readers[id], step.ID())
		}
	}
	return readers
}

// checksOf describes the health checks that must pass before the step is complete.
func checksOf(step *plan.Step) []string {
	if step.Rollout == nil {
		return nil
	}
	var checks []string
	for _, check := range step.Rollout.After {
		text := check.Kind.Seen()
		if check.Text != "" {
			text = check.Text
		}
		if !slices.Contains(checks, text) {
			checks = append(checks, text)
		}
	}
	return checks
}

func keptOf(turn plan.Turn) []string {
	var paths []string
	for _, file := range turn.Kept {
		paths = append(paths, file.Path)
	}
	return paths
}
