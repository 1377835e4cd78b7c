package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// oldPort returns the port that a host's load balancer listens on now, if the plan changes that
// port. It returns 0 if the port stays the same or is unknown. The port is read from the
// configuration file, whose content the host sends only if it differs from the plan.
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

// withOldPorts returns a copy of a load balancer's rollout whose checks of the other load balancers
// also try their old ports. This is needed when the port changes, because each load balancer
// listens on its old port until it is updated itself.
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

// replaceBalancers handles a switch from one type of load balancer to another. On each host, it
// stores the name of the old unit in the new unit's resource. The old load balancer then keeps
// listening until the new load balancer takes over the port. The parameter gone lists the planned
// deletions.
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
		// Installing the HAProxy package starts its default service, which kinstall then stops. If
		// the package was already installed, leave that service running, because the user may need
		// it.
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
