package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// resumeDrainedServer orders the API servers after an interrupted apply left one of them out of
// the load balancers. That server is updated first, while it gets no connections. The load
// balancers then add it back. Only after that can they drain the other servers.
//
// An upgrade orders the load balancers itself.
func (g *Graph) resumeDrainedServer() {
	if g.Upgrading {
		return
	}
	var drained, balancers, others []model.StepID
	for _, item := range g.Items {
		if !g.isAPIServer(item) || item.Step.Rollout == nil {
			continue
		}
		left := slices.DeleteFunc(slices.Clone(item.Step.Rollout.Drains), func(d model.Drain) bool { return !d.InEffect(g.Observed) })
		for _, d := range left {
			balancers = append(balancers, model.NewStepID(d.Host, layout.UnitID(d.Unit)))
		}
		switch {
		case !item.Change.Changes():
		case len(left) > 0 && !g.AddsVirtualIP(): // with a new VIP, the API servers already wait for the load balancers
			drained = append(drained, item.Step.ID())
		case item.Change.Action != resource.Verify && model.IsRunning(item.Step.Resource, g.Observed.Facts(item.Step.Host)):
			others = append(others, item.Step.ID())
		}
	}
	balancers = model.SortIDs(balancers)
	g.Follow(balancers, drained)
	g.Follow(others, balancers)
}
