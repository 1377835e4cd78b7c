package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// commandsOneAtATime makes the `run` command of a `step` block run on one host at a time. If the
// command fails, it then does not run on the remaining hosts.
func (g *Graph) commandsOneAtATime() {
	last := map[resource.ID][]model.StepID{}
	for _, item := range g.Items {
		if c, ok := item.Step.Resource.(resource.Command); ok && item.Step.User != nil && item.Step.User.Name == c.Name && item.Change.Changes() {
			g.Wait(item.Step.ID(), last[c.ID()]...)
			last[c.ID()] = []model.StepID{item.Step.ID()}
		}
	}
}

// startedBeforeStopped orders the move of a `step` block to other hosts. The block's unit starts on
// the new hosts before it stops on the old hosts.
func (g *Graph) startedBeforeStopped() {
	for _, s := range g.Plan.Inventory.Steps {
		its := func(item model.Item) bool {
			return item.Step.Resource.ID() == layout.UnitID(s.Unit) && item.Change.Changes()
		}
		g.Follow(model.StepsOf(g.orphans, its), model.StepsOf(g.Items, func(item model.Item) bool { return item.Step.User == s && its(item) }))
	}
}

// changesOf returns the steps of a `step` block that change something. It returns them twice:
// grouped by host, and as one list.
func (g *Graph) changesOf(s *inventory.UserStep) (own map[string][]model.StepID, all []model.StepID) {
	own = map[string][]model.StepID{}
	for _, item := range g.Items {
		if item.Step.User == s && item.Change.Changes() {
			own[item.Step.Host], all = append(own[item.Step.Host], item.Step.ID()), append(all, item.Step.ID())
		}
	}
	return own, all
}

// stepsAfterPhases orders the `step` blocks that have an `after` attribute. On each host, such a
// block waits for that host's changes in the named phase and all earlier phases. It also waits for
// the health checks of those phases, except the checks that other nodes are Ready.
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
				g.Follow(own[gate.Host], id)
			case isGate:
				g.Follow(all, id)
			case !model.IsPart(item, g.Observed.Facts(item.Step.Host)): // don't wait for a service's file, because the service's rolling update may write it in a later phase
				g.Follow(own[item.Step.Host], id)
			}
		}
	}
}

// stepsBeforePhases orders the `step` blocks that have a `before` attribute. Such a block runs
// before the named phase and all later phases. In those phases, two kinds of changes wait for it:
// changes on the block's hosts, and changes of Kubernetes objects.
//
// Steps that the block itself depends on, such as its file's directory, don't wait, because that
// would be a cycle. To find those steps, this rule must run after the other rules have added their
// dependencies.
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
				g.Wait(id, all...)
			default:
				g.Wait(id, own[item.Step.Host]...)
			}
		}
		g.Commit()
	}
}

// span returns the indices of the first and the last phase with the given name. Several
// consecutive phases can share the name that `before` and `after` use.
func (g *Graph) span(name string) (first, last int) {
	first = slices.IndexFunc(g.Phases(), func(p *Phase) bool { return p.Name == name })
	for last = first; g.Phases()[last+1].Name == name; {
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
