package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// downgradeInOrder enforces the version skew policy in the reverse order of an upgrade.
//
// Components declare that they need the API servers. The cluster is running, so these dependencies
// are met, and the rule removes those that point to a later phase.
func (g *Graph) downgradeInOrder() {
	if !g.Downgrading {
		return
	}
	at := func(p *Phase) int { return slices.Index(downgradePhases, p) }
	positions, changes := map[model.StepID]int{}, map[*Phase][]model.StepID{}
	for _, item := range g.Items {
		phase := g.PhaseOf(item.Step)
		positions[item.Step.ID()] = at(phase)
		if item.Change.Action != resource.NoOp && item.Step.User == nil && !model.IsPart(item, g.Observed.Facts(item.Step.Host)) {
			changes[phase] = append(changes[phase], item.Step.ID())
		}
	}
	for _, item := range g.Items {
		if s, own := item.Step, positions[item.Step.ID()]; own >= at(PhaseWorkers) && own < at(PhaseServers) {
			s.After = slices.DeleteFunc(slices.Clone(s.After), func(id model.StepID) bool { return positions[id] > own })
		}
	}
	earlier, resumed := changes[PhaseWorkers], g.drainedInDowngrade()
	g.Follow(changes[PhaseBalancers], resumed)
	for _, p := range []*Phase{phaseControlPlaneKubelets, PhaseControllers, PhaseServers} {
		steps := g.planned(p.hosts(g.Plan.Inventory), p.upgrades...)
		g.Follow(steps, earlier)
		if p != PhaseControllers {
			g.Follow(slices.DeleteFunc(slices.Clone(steps), func(id model.StepID) bool {
				return slices.Contains(resumed, id) || slices.ContainsFunc(resumed, func(r model.StepID) bool { return positions[r] > at(p) })
			}), changes[PhaseBalancers])
		}
		earlier = steps
	}
	for _, p := range downgradePhases[at(PhaseServers)+1:] {
		g.Follow(changes[p], earlier)
	}
}

// drainedInDowngrade returns the update during which an interrupted apply left an API server out of
// the load balancers. They add it back after that update, and only then can they drain the next one.
func (g *Graph) drainedInDowngrade() []model.StepID {
	items := model.ItemsByID(g.Items)
	var resumed []model.StepID
	for _, item := range g.Items {
		if !g.isAPIServer(item) || item.Step.Rollout == nil || !slices.ContainsFunc(item.Step.Rollout.Drains, func(d model.Drain) bool { return d.InEffect(g.Observed) }) {
			continue
		}
		if kubelet := items[model.NewStepID(item.Step.Host, layout.UnitID(layout.KubeletUnit))]; kubelet != nil && kubelet.Change.Changes() {
			resumed = append(resumed, kubelet.Step.ID())
		} else if item.Change.Changes() && !slices.ContainsFunc(g.Items, changesControlPlaneKubelet) {
			resumed = append(resumed, item.Step.ID())
		}
	}
	return resumed
}

func changesControlPlaneKubelet(item model.Item) bool {
	return item.Step.Rollout != nil && item.Step.Rollout.Group == model.GroupControlPlaneKubelets && item.Change.Changes()
}
