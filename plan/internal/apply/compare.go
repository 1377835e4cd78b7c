package apply

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Compare is the stage that compares the steps of all reachable hosts with their observed state. If
// adjust is not nil, it may change each step and its host's facts first.
func Compare(d *Delta, adjust func(model.Step, fact.Set) (model.Step, fact.Set)) (items []model.Item, problems []model.Problem) {
	items = make([]model.Item, 0, len(d.Plan.Steps))
	for _, step := range d.Plan.Steps {
		if d.Unreachable[step.Host] != nil {
			continue
		}
		facts := d.Observed.Facts(step.Host)
		if adjust != nil {
			step, facts = adjust(step, facts)
		}
		if change, found := health.DiffDNSService(d.View, step); change != nil {
			service := step
			items, problems = append(items, model.Item{Step: &service, Change: change}), append(problems, found...)
		} else if item, err := d.compareStep(step, facts); err != nil {
			problems = append(problems, model.Problem{Code: model.CodeStepRefused, Host: step.Host, Step: step.ID(), Summary: fmt.Sprintf("%s: %v", step.Resource.ID(), err)})
		} else {
			items = append(items, item)
		}
	}
	return items, problems
}

func (d *Delta) compareStep(step model.Step, facts fact.Set) (model.Item, error) {
	if o, ok := step.Resource.(resource.Object); ok && o.Addon {
		o.Conditional = true // if the API server rejects the object, only its add-on is blocked; see package addon
		step.Resource = o
	}
	if c, ok := step.Resource.(resource.PKICopy); ok {
		c.Latest = d.keyRecord
		step.Resource = c
	}
	change, err := step.Resource.Diff(facts)
	if err != nil {
		return model.Item{}, err
	}
	if host, ok := step.Resource.(resource.Host); ok {
		change.Record = hostRecord(d.Plan, host.Name, d.Observed)
		if h, _ := d.Plan.Host(host.Name); h.Has(inventory.RoleMaster) && change.Record.Host != nil {
			change.Record.Version = d.newest
		}
	}
	if known, ok := facts.Host.State.Record(string(step.Resource.ID())); ok && known.Equal(change.Record) {
		change.Record = known // the two records are equal, so share one of them to save memory
	}
	return model.Item{Step: &step, Change: &change}, nil
}

// ActivateGates marks the gates (health checks) that must run during apply. A gate runs if one of
// the steps that it waits for has a change, or if the predicate selects it.
func ActivateGates(items []model.Item, always func(resource.ID) bool) {
	changed := map[model.StepID]bool{}
	for _, item := range items {
		if gate, ok := item.Step.Resource.(resource.Gate); ok && (always(gate.ID()) || slices.ContainsFunc(item.Step.After, func(before model.StepID) bool { return changed[before] })) {
			item.Change.Action = resource.Wait
		}
		if item.Change.Action != resource.NoOp {
			changed[item.Step.ID()] = true
		}
	}
}
