package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// changeMembers returns the steps that change etcd's member list, and orders them:
//
//   - Stopped members that have their data start before any of these steps.
//   - Each step waits for the previous one.
//   - A member is added to the list when its host is ready, and then starts.
//   - The rolling update of running members waits for joining members, because etcd adds no
//     member while another one is down.
//   - API servers wait for etcd's gate, which waits for the promotions.
//   - A healthy member is removed once all API servers and other etcd clients have the new
//     list. Then its service is stopped.
func (d *Delta) changeMembers(o order, gone []Item) []Item {
	if len(d.members) == 0 {
		return nil
	}
	var down, up []StepID
	items := d.byStep()
	for _, item := range d.Items {
		id := item.Step.ID()
		if item.Step.Resource.ID() != EtcdUnit || !item.Change.Changes() || memberStep(d.members, membership.StartMember, item.Step.Host) != nil {
			continue
		}
		if serves(item.Step.Resource, d.Observed.Facts(item.Step.Host)) {
			up = append(up, id)
		} else {
			down = append(down, id)
		}
	}
	var steps []Item
	last := down
	for _, c := range d.members {
		unit := NewStepID(c.Host, EtcdUnit)
		step := Step{Host: Cluster}
		var after []StepID
		switch c.Action {
		case membership.StartMember:
			o.wait(unit, last...)
			last = []StepID{unit}
			continue
		case membership.ClearData:
			step = Step{Host: c.Host, Resource: resource.EtcdData{Directory: memberDirectory(d.Plan.Inventory), Unit: etcdUnit, Reason: c.Reason}}
		case membership.AddLearner:
			step.Resource = resource.EtcdLearner{Entry: c.Entry, List: c.List}
			after = d.readyToStart(items[unit])
		case membership.PromoteMember:
			step.Resource = resource.EtcdVoter{Entry: c.Entry, List: c.List}
			if !slices.Contains(up, unit) { // otherwise an earlier apply has already started it
				after = []StepID{unit}
			}
		case membership.RemoveMember:
			step.Resource = resource.EtcdRemoval{Entry: c.Entry, List: c.List, Reason: c.Reason}
			if c.Late {
				after = slices.Concat(up, d.learnsOfMembers())
			}
		}
		if !c.Late {
			o.wait(NewStepID(Cluster, etcdGateID), step.ID())
			for _, id := range up {
				o.wait(id, step.ID())
			}
		}
		step.After = sortedIDs(slices.DeleteFunc(slices.Concat(after, last), func(id StepID) bool { return id == "" }))
		change, err := step.Resource.Diff(d.Observed.Facts(step.Host))
		if err != nil {
			d.Problems = append(d.Problems, Problem{step.Host, err.Error(), ""})
			continue
		}
		steps = append(steps, Item{&step, &change})
		last = []StepID{step.ID()}
		if c.Action == membership.RemoveMember {
			for _, orphan := range gone {
				if orphan.Step.ID() == unit {
					o.wait(unit, step.ID())
				}
			}
		}
	}
	return steps
}

// readyToStart returns the steps that must finish on a joining host before its member is added: the
// unit's dependencies. If the unit existed before, its inputs are excluded, because its rolling
// update writes them.
func (d *Delta) readyToStart(unit *Item) []StepID {
	if unit == nil {
		return nil
	}
	u, ok := unit.Step.Resource.(resource.Unit)
	facts := d.Observed.Facts(unit.Step.Host)
	if !ok || !takesTurn(*unit.Step, facts, serves(u, facts), true) {
		return unit.Step.After
	}
	inputs := inputSteps(unit.Step.Host, u.Inputs)
	return slices.DeleteFunc(slices.Clone(unit.Step.After), func(id StepID) bool { return slices.Contains(inputs, id) })
}

// learnsOfMembers returns the steps that give etcd's clients the new member list, and their health
// checks.
func (d *Delta) learnsOfMembers() []StepID {
	var ids []StepID
	for _, item := range d.Items {
		gate, isGate := item.Step.Resource.(resource.Gate)
		switch {
		case isGate && d.Unreachable[gate.Host] == nil:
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
