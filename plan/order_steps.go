package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// commandsInTurn runs a step's `run` on one host after the other, so that one which
// fails reaches no further host.
func (d *Delta) commandsInTurn(o order) {
	last := map[resource.ID][]StepID{}
	for _, item := range d.Items {
		if c, ok := item.Step.Resource.(resource.Command); ok && item.Step.User != nil && item.Step.User.Name == c.Name && item.Change.Changes() {
			o.wait(item.Step.ID(), last[c.ID()]...)
			last[c.ID()] = []StepID{item.Step.ID()}
		}
	}
}

// startedBeforeStopped has a unit of the user's that moves start on its new hosts before it
// is stopped on the old ones.
func (d *Delta) startedBeforeStopped(o order, gone []Item) {
	for _, s := range d.Plan.Inventory.Steps {
		its := func(item Item) bool { return item.Step.Resource.ID() == unitID(s.Unit) && item.Change.Changes() }
		o.follow(stepsOf(gone, its), stepsOf(d.Items, func(item Item) bool { return item.Step.User == s && its(item) }))
	}
}

// changesOf are those of a step of the user's, by host and all together.
func (d *Delta) changesOf(s *inventory.UserStep) (own map[string][]StepID, all []StepID) {
	own = map[string][]StepID{}
	for _, item := range d.Items {
		if item.Step.User == s && item.Change.Changes() {
			own[item.Step.Host], all = append(own[item.Step.Host], item.Step.ID()), append(all, item.Step.ID())
		}
	}
	return own, all
}

// stepsAfterPhases has a step with `after` wait for that phase and all earlier ones: for their
// changes on its host, and for their gates. Of the gates of nodes, that of its own host counts.
func (d *Delta) stepsAfterPhases(o order) {
	for _, s := range d.Plan.Inventory.Steps {
		if s.After == "" {
			continue
		}
		own, all := d.changesOf(s)
		_, last := d.span(s.After)
		for _, item := range d.Items {
			id := []StepID{item.Step.ID()}
			switch gate, isGate := item.Step.Resource.(resource.Gate); {
			case item.Change.Action == resource.NoOp || d.position(item.Step) > last:
			case isGate && gate.Kind == resource.CheckNode:
				o.follow(own[gate.Host], id)
			case isGate:
				o.follow(all, id)
			case !isPart(item, d.Observed.Facts(item.Step.Host)): // a file may come later, in its program's turn
				o.follow(own[item.Step.Host], id)
			}
		}
	}
}

// stepsBeforePhases has the phase that a step names in `before`, and all later ones, wait for
// it: on its hosts, and objects on the cluster. What the step itself needs, like the directory
// of its file, does not wait; to know that, all other edges must be there.
func (d *Delta) stepsBeforePhases() {
	for _, s := range stepsInOrder(d.Plan.Inventory) {
		if s.Before == "" {
			continue
		}
		needs, o := order{}, order{}
		for _, item := range d.Items {
			needs[item.Step.ID()] = item.Step.After
		}
		own, all := d.changesOf(s)
		needed := needs.reachable(all)
		first, _ := d.span(s.Before)
		for _, item := range d.Items {
			switch id := item.Step.ID(); {
			case needed[id] || item.Step.User != nil || !item.Change.Changes() || d.position(item.Step) < first:
			case id.Kind() == resource.KindObject:
				o.wait(id, all...)
			default:
				o.wait(id, own[item.Step.Host]...)
			}
		}
		d.impose(o)
	}
}

// span is the position of the first and the last phase that inventories call by a name.
func (d *Delta) span(name string) (first, last int) {
	first = slices.IndexFunc(d.phases(), func(p *phase) bool { return p.name == name })
	for last = first; d.phases()[last+1].name == name; {
		last++
	}
	return first, last
}

func (d *Delta) position(s *Step) int { return slices.Index(d.phases(), d.phaseOf(s)) }

// reachable are some steps and all that edges lead to from them.
func (o order) reachable(from []StepID) map[StepID]bool {
	seen := map[StepID]bool{}
	for queue := slices.Clone(from); len(queue) > 0; queue = queue[1:] {
		if !seen[queue[0]] {
			seen[queue[0]] = true
			queue = append(queue, o[queue[0]]...)
		}
	}
	return seen
}
