package rolling

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// OldPort returns the port that a host's load balancer listens on now, if the plan changes that
// port. It returns 0 if the port stays the same or is unknown. The port is read from the
// configuration file, whose content the host sends only if it differs from the plan.
func OldPort(v model.View, host string) int {
	inv := v.Plan.Inventory
	b, _ := component.BalancerOf(inv)
	for _, f := range b.Files {
		if found, err := v.Observed.Facts(host).File(f.Path); f.Upstream && err == nil {
			if port := b.PortIn(found.Content); port != inv.LoadBalancer.ListenPort() {
				return port
			}
		}
	}
	return 0
}

// withOldPorts returns a copy of a load balancer's rollout whose checks of the other load balancers
// also try their old ports. This is needed when the port changes, because each load balancer
// listens on its old port until it is updated itself.
func (u updates) withOldPorts(r *model.Rollout) *model.Rollout {
	if r.Group != model.GroupBalancers {
		return r
	}
	own := *r
	own.Before = slices.Clone(r.Before)
	for i := range own.Before {
		own.Before[i].OldPort = OldPort(u.View, own.Before[i].Host)
	}
	return &own
}

// PrepareBalancers completes the items of load balancers. The last argument lists the planned
// deletions.
func PrepareBalancers(v model.View, items, gone []model.Item) {
	u := updates{View: v, Items: items}
	u.reloadBalancers()
	u.replaceBalancers(gone)
	u.keepUsersServices()
}

// keepUsersServices leaves the default service of a package running if the package is already
// installed, because the user may need it. kinstall stops it only if it installs the package itself.
func (u updates) keepUsersServices() {
	installs := map[model.StepID]bool{}
	for item := range model.ChangesOf[resource.Package](u.Items) {
		installs[item.Step.ID()] = true
	}
	for _, item := range u.Items {
		unit, _ := item.Step.Resource.(resource.Unit)
		if len(unit.Idle) > 0 && !slices.ContainsFunc(model.InputSteps(item.Step.Host, unit.Inputs), func(id model.StepID) bool { return installs[id] }) {
			unit.Idle = nil
			item.Step.Resource = unit
		}
	}
}

// replaceBalancers handles a switch from one type of load balancer to another. On each host, it
// stores the name of the old unit in the new unit's resource. The old load balancer then keeps
// listening until the new load balancer takes over the port. The parameter gone lists the planned
// deletions.
func (u updates) replaceBalancers(gone []model.Item) {
	next, balanced := component.BalancerOf(u.Plan.Inventory)
	if !balanced {
		return
	}
	leaving := map[model.StepID]bool{}
	for _, item := range gone {
		leaving[item.Step.ID()] = true
	}
	for _, item := range u.Items {
		unit, ok := item.Step.Resource.(resource.Unit)
		if !ok || unit.Name != next.Unit {
			continue
		}
		for _, b := range component.BalancerKinds {
			if leaving[model.NewStepID(item.Step.Host, layout.UnitID(b.Unit))] && !b.Local && !next.Local {
				unit.Replaces = append(unit.Replaces, resource.Replaced{Unit: b.Unit, Quit: b.Quit})
			}
		}
		item.Step.Resource = unit
	}
}

// reloadBalancers plans a reload of each load balancer that still excludes an API server. An apply
// removes an API server from the load balancers during that server's update, and may be interrupted
// before it adds the server again. Correcting the configuration file is not enough, because a
// running load balancer reads the file only on a reload.
func (u updates) reloadBalancers() {
	for i := range u.Items {
		step := u.Items[i].Step
		if step.Rollout == nil {
			continue
		}
		for _, drain := range step.Rollout.Drains {
			if !drain.InEffect(u.Observed) {
				continue
			}
			unit := model.ItemsByID(u.Items)[model.NewStepID(drain.Host, layout.UnitID(drain.Unit))]
			if unit != nil && unit.Change.Action == resource.NoOp {
				change := unit.Change
				change.Action = resource.Reload
				change.Reasons = append(change.Reasons, resource.Reason{Cause: resource.Drift, Text: "reload: an interrupted apply left it configured without " + step.Host})
			}
		}
	}
}
