package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// oldPort returns the port that a host's balancer currently listens on, or 0 if that port is
// unknown or already the desired port. The configuration file's content is observed only if it
// differs from the plan.
func (d *Delta) oldPort(host string) int {
	inv := d.Plan.Inventory
	b, _ := component.BalancerOf(inv)
	for _, f := range b.Files {
		if found, err := d.Observed.Facts(host).File(f.Path); f.Upstream && err == nil {
			if port := b.PortIn(found.Content); port != inv.LoadBalancer.Port {
				return port
			}
		}
	}
	return 0
}

// withOldPorts returns a balancer's rollout with checks that also try the other balancers' current
// ports. Each balancer keeps its old port until the rolling update reaches it.
func (d *Delta) withOldPorts(r *Rollout) *Rollout {
	if r.Group != model.GroupBalancers {
		return r
	}
	own := *r
	own.Before = slices.Clone(r.Before)
	for i := range own.Before {
		own.Before[i].OldPort = d.oldPort(own.Before[i].Host)
	}
	return &own
}

// replaceBalancers finds the old load balancer that a new load balancer replaces on a host, and
// records it in the new unit. The old load balancer keeps listening until the new one takes over
// the port.
func (d *Delta) replaceBalancers(gone []Item) {
	next, balanced := component.BalancerOf(d.Plan.Inventory)
	if !balanced {
		return
	}
	leaving, created := map[StepID]bool{}, map[StepID]bool{}
	for _, item := range gone {
		leaving[item.Step.ID()] = true
	}
	for _, item := range d.Items {
		created[item.Step.ID()] = item.Change.Action == resource.Create
	}
	for _, item := range d.Items {
		unit, ok := item.Step.Resource.(resource.Unit)
		if !ok || unit.Name != next.Unit {
			continue
		}
		// If HAProxy was already installed, the user may need its service: don't stop it.
		if !slices.ContainsFunc(next.Packages, func(name string) bool {
			return created[NewStepID(item.Step.Host, resource.Package{Name: name}.ID())]
		}) {
			unit.Idle = nil
		}
		for _, b := range component.BalancerKinds {
			if leaving[NewStepID(item.Step.Host, layout.UnitID(b.Unit))] && !b.Local && !next.Local {
				unit.Replaces = append(unit.Replaces, resource.Replaced{Unit: b.Unit, Quit: b.Quit})
			}
		}
		item.Step.Resource = unit
	}
}
