package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// commandsOneAtATime runs a user step's `run` command on one host at a time, so that a failure
// stops the step before it reaches the next host.
func (g *Graph) commandsOneAtATime() {
	last := map[resource.ID][]model.StepID{}
	for _, item := range g.Items {
		if c, ok := item.Step.Resource.(resource.Command); ok && item.Step.User != nil && item.Step.User.Name == c.Name && item.Change.Changes() {
			g.wait(item.Step.ID(), last[c.ID()]...)
			last[c.ID()] = []model.StepID{item.Step.ID()}
		}
	}
}

// startedBeforeStopped starts a user's unit on its new hosts before the unit is stopped on its old
// hosts.
func (g *Graph) startedBeforeStopped() {
	for _, s := range g.Plan.Inventory.Steps {
		its := func(item model.Item) bool {
			return item.Step.Resource.ID() == layout.UnitID(s.Unit) && item.Change.Changes()
		}
		g.follow(model.StepsOf(g.orphans, its), model.StepsOf(g.Items, func(item model.Item) bool { return item.Step.User == s && its(item) }))
	}
}

// changesOf returns the changes of a user step, by host and as one list.
func (g *Graph) changesOf(s *inventory.UserStep) (own map[string][]model.StepID, all []model.StepID) {
	own = map[string][]model.StepID{}
	for _, item := range g.Items {
		if item.Step.User == s && item.Change.Changes() {
			own[item.Step.Host], all = append(own[item.Step.Host], item.Step.ID()), append(all, item.Step.ID())
		}
	}
	return own, all
}

// stepsAfterPhases orders the user steps that have an `after` attribute. Such a step waits for the
// named phase and all earlier phases: for their changes on the step's own host, and for their
// health checks. It does not wait for the Ready checks of other nodes.
func (g *Graph) stepsAfterPhases() {
	for _, s := range g.Plan.Inventory.Steps {
		if s.After == "" {
			continue
		}
		own, all := g.changesOf(s)
		_, last := g.span(s.After)
		for _, item := range g.Items {
			id := []model.StepID{item.Step.ID()}
			switch gate, isGate := item.Step.Resource.(resource.Gate); {
			case item.Change.Action == resource.NoOp || g.position(item.Step) > last:
			case isGate && gate.Kind == resource.CheckNode:
				g.follow(own[gate.Host], id)
			case isGate:
				g.follow(all, id)
			case !model.IsPart(item, g.Observed.Facts(item.Step.Host)): // a service's file may be written later, in the service's rolling update
				g.follow(own[item.Step.Host], id)
			}
		}
	}
}

// stepsBeforePhases orders the user steps that have a `before` attribute. The named phase and all
// later phases wait for such a step. This applies to changes on the step's hosts and to Kubernetes
// objects. The step's own dependencies, such as its file's directory, don't wait. To find these
// dependencies, the rule needs all other edges to be in the graph.
func (g *Graph) stepsBeforePhases() {
	for _, s := range component.StepsInOrder(g.Plan.Inventory) {
		if s.Before == "" {
			continue
		}
		own, all := g.changesOf(s)
		needed := g.dependencies().Reachable(all)
		first, _ := g.span(s.Before)
		for _, item := range g.Items {
			switch id := item.Step.ID(); {
			case needed[id] || item.Step.User != nil || !item.Change.Changes() || g.position(item.Step) < first:
			case id.Kind() == resource.KindObject, id.Kind() == resource.KindRelease:
				g.wait(id, all...)
			default:
				g.wait(id, own[item.Step.Host]...)
			}
		}
		g.commit()
	}
}

// span returns the positions of the first and last phase that an inventory refers to by this name.
func (g *Graph) span(name string) (first, last int) {
	first = slices.IndexFunc(g.Phases(), func(p *Phase) bool { return p.name == name })
	for last = first; g.Phases()[last+1].name == name; {
		last++
	}
	return first, last
}

func (g *Graph) position(s *model.Step) int { return slices.Index(g.Phases(), g.PhaseOf(s)) }

// Reachable returns the given steps and their transitive dependencies.
func (deps Dependencies) Reachable(from []model.StepID) map[model.StepID]bool {
	seen := map[model.StepID]bool{}
	for queue := slices.Clone(from); len(queue) > 0; queue = queue[1:] {
		if !seen[queue[0]] {
			seen[queue[0]] = true
			queue = append(queue, deps[queue[0]]...)
		}
	}
	return seen
}
