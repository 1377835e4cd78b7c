package apply

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/resource"
)

// Phase is a part of an apply.
type Phase struct {
	Title string   `json:"title"`
	Hosts []string `json:"hosts"` // the hosts that the phase changes, in the order of the plan
	// Seen is the health check that must pass before dependent steps start.
	Seen string `json:"seen,omitempty"`
}

// Ordering returns the view of the delta that the ordering rules work on.
func (d *Delta) Ordering() *order.Graph {
	return &order.Graph{View: d.View, Scheme: d.Scheme, Members: d.Members, Keys: d.Keys, Upgrading: d.Upgrade != nil, Downgrading: upgrade.IsDowngrade(d.Upgrade), Items: d.Items, Problems: d.Problems, Edges: d.Edges}
}

// Reorder runs ordering rules on the delta, and keeps the steps, problems and edges that they add.
func (d *Delta) Reorder(run func(*order.Graph)) {
	g := d.Ordering()
	run(g)
	d.Items, d.Problems, d.Edges = g.Items, g.Problems, g.Edges
}

// Arrange is the stage that adds the deletions to the items, and orders all steps by the delta's
// Scheme. It then leaves out the add-ons that would fail.
func (d *Delta) Arrange(addons *addon.Judge, gone Orphans) {
	d.Items = addons.Items
	rolling.PrepareBalancers(d.View, d.Items, gone.Other)
	d.Reorder(func(g *order.Graph) { g.Arrange(gone.Network, gone.Other) })
	d.Items = addons.Isolate(d.Items)
	d.Add(addons.Findings)
	d.BlockedAddons, d.Objects, d.Regenerated = addons.Blocked, addons.Objects, addons.Regenerated
}

// Phases returns the phases that have changes, each with its hosts. A file that is written in a
// rolling update belongs to the phase of its service.
func (Ordinary) Phases(d *Delta) []Phase {
	g := d.Ordering()
	parts := map[model.StepID]bool{}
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
func (d *Delta) PhaseTitles() map[model.StepID]string {
	g, titles := d.Ordering(), map[model.StepID]string{}
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			titles[item.Step.ID()] = g.PhaseOf(item.Step).Title
		}
	}
	return titles
}
