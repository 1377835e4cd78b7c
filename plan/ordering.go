package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/resource"
)

// Phase is a part of an apply.
type Phase struct {
	Title string   `json:"title"`
	Hosts []string `json:"hosts"` // the hosts that the phase changes, in the order of the plan
	// Seen is the health check that must pass before dependent steps start.
	Seen string `json:"seen,omitempty"`
}

// The method ordering returns the view of the delta that the ordering rules work on.
func (d *Delta) ordering() *order.Graph {
	g := &order.Graph{
		Plan: d.Plan.index(), Observed: d.Observed, Unreachable: d.Unreachable, Leaving: d.Leaving,
		Members: d.members, Keys: d.keys, Keyring: d.Plan.keyring, Restores: d.restores,
		Upgrading: d.Upgrade != nil, Restoring: d.Plan.restores != nil, Uninstalling: d.Plan.Dismantles(), TakingOver: d.takingOver,
		BackupLacksCA: len(d.restores) > 0 && d.Plan.backupLacksCA(),
		Items:         d.Items, Problems: d.Problems, Edges: d.edges,
	}
	if d.Plan.reset != nil {
		g.Reset = &d.Plan.reset.Reset
	}
	return g
}

// reorder runs ordering rules on the delta, and keeps the steps, problems and edges that they add.
func (d *Delta) reorder(run func(*order.Graph)) {
	g := d.ordering()
	run(g)
	d.Items, d.Problems, d.edges = g.Items, g.Problems, g.Edges
}

// Phases returns the phases that have changes, each with its hosts. A file that is written in a
// rolling update belongs to the phase of its service. The phases of a rolling reboot are its batches.
func (d *Delta) Phases() []Phase {
	if d.Plan.Reboots() {
		return d.rebootOrder
	}
	g := d.ordering()
	parts := map[StepID]bool{}
	for _, turn := range d.Turns {
		for _, part := range turn.Parts {
			parts[part] = true
		}
	}
	hosts, drains := map[*order.Phase]map[string]bool{}, map[*order.Phase]bool{}
	for i := range d.Items {
		item := &d.Items[i]
		if !item.Change.Changes() || parts[item.Step.ID()] {
			continue
		}
		p := g.PhaseOf(item.Step)
		drains[p] = drains[p] || item.Step.Rollout != nil && item.Step.Rollout.Evacuate != ""
		if hosts[p] == nil {
			hosts[p] = map[string]bool{}
		}
		hosts[p][item.Step.Host] = true
	}
	all := d.Hosts()
	var phases []Phase
	for _, p := range g.Phases() {
		if hosts[p] != nil {
			changed := slices.DeleteFunc(slices.Clone(all), func(host string) bool { return !hosts[p][host] })
			title := p.Title
			if drains[p] {
				title += ", nodes drained"
			}
			phases = append(phases, Phase{Title: title, Hosts: changed, Seen: p.Check})
		}
	}
	return phases
}

// PhaseTitles maps each step that the apply will run to the title of the step's phase.
func (d *Delta) PhaseTitles() map[StepID]string {
	g, titles := d.ordering(), map[StepID]string{}
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			titles[item.Step.ID()] = g.PhaseOf(item.Step).Title
		}
	}
	return titles
}
