package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// changeMembers adds the steps that change etcd's member list, and orders them:
//
//   - Stopped members that have their data start before any of these steps.
//   - Each step waits for the previous one.
//   - A member is added to the list when its host is ready, and then starts.
//   - The rolling update of running members waits for joining members, because etcd adds no
//     member while another one is down.
//   - API servers wait for etcd's gate, which waits for the promotions.
//   - A healthy member is removed once all API servers and other etcd clients have the new
//     list. Then its service is stopped.
func (g *orderGraph) changeMembers() {
	if len(g.Members) == 0 {
		return
	}
	var down, up []StepID
	items := itemsByID(g.Items)
	for _, item := range g.Items {
		id := item.Step.ID()
		if item.Step.Resource.ID() != EtcdUnit || !item.Change.Changes() || memberStep(g.Members, membership.StartMember, item.Step.Host) != nil {
			continue
		}
		if serves(item.Step.Resource, g.Observed.Facts(item.Step.Host)) {
			up = append(up, id)
		} else {
			down = append(down, id)
		}
	}
	var steps []Item
	last := down
	for _, c := range g.Members {
		unit := NewStepID(c.Host, EtcdUnit)
		step := Step{Host: Cluster}
		var after []StepID
		switch c.Action {
		case membership.StartMember:
			g.wait(unit, last...)
			last = []StepID{unit}
			continue
		case membership.ClearData:
			step = Step{Host: c.Host, Resource: resource.EtcdData{Directory: memberDirectory(g.Plan.Inventory), Unit: etcdUnit, Reason: c.Reason}}
		case membership.AddLearner:
			step.Resource = resource.EtcdLearner{Entry: c.Entry, List: c.List}
			after = g.readyToStart(items[unit])
		case membership.PromoteMember:
			step.Resource = resource.EtcdVoter{Entry: c.Entry, List: c.List}
			if !slices.Contains(up, unit) { // otherwise an earlier apply has already started it
				after = []StepID{unit}
			}
		case membership.RemoveMember:
			step.Resource = resource.EtcdRemoval{Entry: c.Entry, List: c.List, Reason: c.Reason}
			if c.Late {
				after = slices.Concat(up, g.learnsOfMembers())
			}
		}
		if !c.Late {
			g.wait(NewStepID(Cluster, etcdGateID), step.ID())
			for _, id := range up {
				g.wait(id, step.ID())
			}
		}
		step.After = sortedIDs(slices.DeleteFunc(slices.Concat(after, last), func(id StepID) bool { return id == "" }))
		change, err := step.Resource.Diff(g.Observed.Facts(step.Host))
		if err != nil {
			g.Problems = append(g.Problems, Problem{step.Host, err.Error(), ""})
			continue
		}
		steps = append(steps, Item{&step, &change})
		last = []StepID{step.ID()}
		if c.Action == membership.RemoveMember {
			for _, orphan := range g.orphans {
				if orphan.Step.ID() == unit {
					g.wait(unit, step.ID())
				}
			}
		}
	}
	g.insert(steps)
}

// readyToStart returns the steps that must finish on a joining host before its member is added: the
// unit's dependencies. If the unit existed before, its inputs are excluded, because its rolling
// update writes them.
func (g *orderGraph) readyToStart(unit *Item) []StepID {
	if unit == nil {
		return nil
	}
	u, ok := unit.Step.Resource.(resource.Unit)
	facts := g.Observed.Facts(unit.Step.Host)
	if !ok || !takesTurn(*unit.Step, facts, serves(u, facts), true) {
		return unit.Step.After
	}
	inputs := inputSteps(unit.Step.Host, u.Inputs)
	return slices.DeleteFunc(slices.Clone(unit.Step.After), func(id StepID) bool { return slices.Contains(inputs, id) })
}

// learnsOfMembers returns the steps that give etcd's clients the new member list, and their health
// checks.
func (g *orderGraph) learnsOfMembers() []StepID {
	var ids []StepID
	for _, item := range g.Items {
		gate, isGate := item.Step.Resource.(resource.Gate)
		switch {
		case isGate && g.Unreachable[gate.Host] == nil:
			switch gate.Kind {
			case resource.CheckEtcd, resource.CheckAPIServer, resource.CheckEndpoint:
				ids = append(ids, item.Step.ID())
			}
		case item.Step.Rollout == nil || !item.Change.Changes():
		case item.Step.Rollout.Group == groupAPIServers || item.Step.Rollout.Group == groupNetworks:
			ids = append(ids, item.Step.ID())
		}
	}
	return ids
}
