package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// commandsInTurn runs a command of the user's on one host after the other, so that one which
// fails reaches no further host.
func (d *Delta) commandsInTurn(o order) {
	last := map[resource.ID][]StepID{}
	for _, item := range d.Items {
		if c, ok := item.Step.Resource.(resource.Command); ok && item.Change.Changes() {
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

// stepsBetweenPhases orders the user's steps by their `before` and `after`. It comes when all
// other edges are there, and adds none that would close a cycle.
func (d *Delta) stepsBetweenPhases() {
	for _, s := range stepsInOrder(d.Plan.Inventory) {
		own := map[string][]StepID{} // by host
		var all []StepID
		for _, item := range d.Items {
			if item.Step.User == s && item.Change.Changes() {
				own[item.Step.Host], all = append(own[item.Step.Host], item.Step.ID()), append(all, item.Step.ID())
			}
		}
		switch {
		case len(all) == 0:
		case s.Before != "":
			d.impose(d.stepBefore(s, own, all))
		case s.After != "":
			d.impose(d.stepAfter(s, own, all))
		}
	}
}

// stepBefore has a phase and all later ones wait for a step: on its hosts, and objects on the
// cluster. What the step itself needs, like the directory of its file, does not wait.
func (d *Delta) stepBefore(s *inventory.UserStep, own map[string][]StepID, all []StepID) order {
	needs, o := order{}, order{}
	for _, item := range d.Items {
		needs[item.Step.ID()] = item.Step.After
	}
	needed := needs.reachable(all)
	first, _ := d.span(s.Before)
	for _, item := range d.Items {
		id := item.Step.ID()
		switch {
		case needed[id] || item.Step.User != nil || !item.Change.Changes() || d.position(item.Step) < first:
		case id.Kind() == resource.KindObject:
			o.wait(id, all...)
		default:
			o.wait(id, own[item.Step.Host]...)
		}
	}
	return o
}

// stepAfter has a step wait for a phase and all earlier ones: for their changes on its host,
// and for their gates. Of the gates of nodes, that of its own host counts.
func (d *Delta) stepAfter(s *inventory.UserStep, own map[string][]StepID, all []StepID) order {
	followers, o := order{}, order{}
	for _, item := range d.Items {
		followers.follow(item.Step.After, []StepID{item.Step.ID()})
	}
	following := followers.reachable(all)
	_, last := d.span(s.After)
	for _, item := range d.Items {
		id := item.Step.ID()
		switch gate, isGate := item.Step.Resource.(resource.Gate); {
		case following[id] || item.Change.Action == resource.NoOp || d.position(item.Step) > last:
		case isGate && gate.Kind == resource.CheckNode:
			o.follow(own[gate.Host], []StepID{id})
		case isGate:
			o.follow(all, []StepID{id})
		case !isPart(item, d.Observed.Facts(item.Step.Host)): // a file may come later, in its program's turn
			o.follow(own[item.Step.Host], []StepID{id})
		}
	}
	return o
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
