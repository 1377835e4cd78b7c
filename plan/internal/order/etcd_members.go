package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// changeMembers adds the steps that change etcd's member list, and orders them:
//
//   - Stopped members that have their data start before any of these steps.
//   - Each step waits for the previous one.
//   - A new member is added to the list when its host is ready, and is then started.
//   - The rolling update of running members waits until new members have joined, because etcd
//     adds no member while another one is down.
//   - API servers wait for etcd's health check, which waits until all learners are promoted.
//   - A healthy member is removed once all API servers and other etcd clients have the new
//     list. Then its service is stopped.
func (g *Graph) changeMembers() {
	if len(g.Members) == 0 {
		return
	}
	var down, up []model.StepID
	items := model.ItemsByID(g.Items)
	for _, item := range g.Items {
		id := item.Step.ID()
		if item.Step.Resource.ID() != layout.EtcdUnit || !item.Change.Changes() || model.MemberChange(g.Members, membership.StartMember, item.Step.Host) != nil {
			continue
		}
		if model.IsRunning(item.Step.Resource, g.Observed.Facts(item.Step.Host)) {
			up = append(up, id)
		} else {
			down = append(down, id)
		}
	}
	var steps []model.Item
	last := down
	for _, c := range g.Members {
		unit := model.NewStepID(c.Host, layout.EtcdUnit)
		step := model.Step{Host: model.Cluster}
		var after []model.StepID
		switch c.Action {
		case membership.StartMember:
			g.Wait(unit, last...)
			last = []model.StepID{unit}
			continue
		case membership.ClearData:
			step = model.Step{Host: c.Host, Resource: resource.EtcdData{Directory: layout.MemberDirectory(g.Plan.Inventory), Unit: layout.EtcdService, Reason: c.Reason}}
		case membership.AddLearner:
			step.Resource = resource.EtcdLearner{Entry: c.Entry, List: c.List}
			after = g.readyToStart(items[unit])
		case membership.PromoteMember:
			step.Resource = resource.EtcdVoter{Entry: c.Entry, List: c.List}
			if !slices.Contains(up, unit) { // Wait for the member to start, unless an earlier apply has already started it
				after = []model.StepID{unit}
			}
		case membership.RemoveMember:
			step.Resource = resource.EtcdRemoval{Entry: c.Entry, List: c.List, Reason: c.Reason}
			if c.Late {
				after = slices.Concat(up, g.learnsOfMembers())
			}
		}
		if !c.Late {
			g.Wait(model.NewStepID(model.Cluster, layout.EtcdGateID), step.ID())
			for _, id := range up {
				g.Wait(id, step.ID())
			}
		}
		step.After = model.SortedIDs(slices.DeleteFunc(slices.Concat(after, last), func(id model.StepID) bool { return id == "" }))
		change, err := step.Resource.Diff(g.Observed.Facts(step.Host))
		if err != nil {
			g.Problems = append(g.Problems, model.Problem{Code: model.CodeStepRefused, Host: step.Host, Step: step.ID(), Summary: err.Error()})
			continue
		}
		steps = append(steps, model.Item{Step: &step, Change: &change})
		last = []model.StepID{step.ID()}
		if c.Action == membership.RemoveMember {
			for _, orphan := range g.orphans {
				if orphan.Step.ID() == unit {
					g.Wait(unit, step.ID())
				}
			}
		}
	}
	g.Insert(steps)
}

// readyToStart returns the steps that must finish on a host before it is added to etcd's member
// list. These are the dependencies of the host's etcd unit. If the unit existed before, the steps
// that write its files are omitted, because they run later, during the unit's rolling update.
func (g *Graph) readyToStart(unit *model.Item) []model.StepID {
	if unit == nil {
		return nil
	}
	u, ok := unit.Step.Resource.(resource.Unit)
	facts := g.Observed.Facts(unit.Step.Host)
	if !ok || !model.NeedsRollingUpdate(*unit.Step, facts, model.IsRunning(u, facts), true) {
		return unit.Step.After
	}
	inputs := model.InputSteps(unit.Step.Host, u.Inputs)
	return slices.DeleteFunc(slices.Clone(unit.Step.After), func(id model.StepID) bool { return slices.Contains(inputs, id) })
}

// learnsOfMembers returns the steps that give etcd's clients the new member list, and the health
// checks that follow those steps.
func (g *Graph) learnsOfMembers() []model.StepID {
	var ids []model.StepID
	for _, item := range g.Items {
		gate, isGate := item.Step.Resource.(resource.Gate)
		switch {
		case isGate && g.Unreachable[gate.Host] == nil:
			switch gate.Kind {
			case resource.CheckEtcd, resource.CheckAPIServer, resource.CheckEndpoint:
				ids = append(ids, item.Step.ID())
			}
		case item.Step.Rollout == nil || !item.Change.Changes():
		case item.Step.Rollout.Group == model.GroupAPIServers || item.Step.Rollout.Group == model.GroupNetworks:
			ids = append(ids, item.Step.ID())
		}
	}
	return ids
}

// defragmentFirst makes the changes of etcd, and its health check, wait for a defragmentation. A
// member that restarts meanwhile could cost the quorum.
func (g *Graph) defragmentFirst() {
	command := resource.Command{Name: layout.DefragmentCommand}.ID()
	if first := model.StepsOf(g.Items, func(item model.Item) bool { return item.Step.Resource.ID() == command }); len(first) > 0 {
		g.Follow(model.StepsOf(g.Items, func(item model.Item) bool {
			return item.Step.ID() != first[0] && g.PhaseOf(item.Step) == PhaseEtcd && (item.Change.Changes() || item.Step.Resource.ID() == layout.EtcdGateID)
		}), first)
	}
}
