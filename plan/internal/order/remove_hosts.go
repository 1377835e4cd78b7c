package order

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Removal describes what happens on a host that leaves the cluster. With the zero value, its
// services stop and its data is kept.
type Removal struct {
	Outcome string // what the plan says about the host
	Reason  string // what the plan says about each deletion
	// Containers returns the step that ends the containers of a runtime.
	Containers func(fact.Set, component.RuntimeKind) resource.Containers
	// Finish adds steps that follow all deletions on a host, and returns them.
	Finish func(g *Graph, host string, facts fact.Set, after []model.StepID) []model.StepID
}

// removeHosts adds the steps that remove hosts from the cluster.
func (g *Graph) removeHosts() {
	if len(g.Leaving) == 0 {
		return
	}
	var elsewhere, remade []model.StepID
	for i := range g.Items {
		item := &g.Items[i]
		switch kind := model.Describe(item.Step.Resource.ID()); {
		case ofAddon(item.Step.Resource): // don't wait for add-ons, because a broken add-on would then block the removal
		case item.Change.Changes() && kind.Remade && kind.Scope == resource.ScopeCluster:
			remade = append(remade, item.Step.ID())
		case item.Change.Changes() || item.Change.Action == resource.Wait:
			elsewhere = append(elsewhere, item.Step.ID())
		}
	}
	elsewhere = g.independent(elsewhere, remade)
	for _, l := range g.Leaving {
		stopped := g.removeHost(l, elsewhere)
		for _, id := range remade { // Wait until the host's daemons have stopped, because they would recreate the resource
			g.Wait(id, stopped...)
		}
	}
}

// movesDNSPods reports whether a step may adapt CoreDNS to the nodes that remain.
func (g *Graph) movesDNSPods(s *model.Step) bool {
	return s.Resource.ID() == component.DNSDeployment && component.DNSFollowsDrains(g.Plan.Inventory)
}

// independent returns the steps of the first list that don't depend, even indirectly, on
// any step of the second list. The steps that write a service's files run during the service's
// rolling update, so they inherit the service's dependencies.
func (g *Graph) independent(some, others []model.StepID) []model.StepID {
	if len(others) == 0 {
		return some
	}
	next := map[model.StepID][]model.StepID{} // reverse edges: the steps that wait for each step
	for i := range g.Items {
		id := g.Items[i].Step.ID()
		for _, before := range slices.Concat(g.Items[i].Step.After, g.pending[id]) {
			next[before] = append(next[before], id)
		}
		if g.Items[i].Step.Rollout != nil && g.Items[i].Change.Changes() {
			next[id] = append(next[id], model.InputSteps(g.Items[i].Step.Host, resource.InputsOf(g.Items[i].Step.Resource))...)
		}
	}
	waits := map[model.StepID]bool{}
	var visit func(model.StepID)
	visit = func(id model.StepID) {
		for _, waiting := range next[id] {
			if !waits[waiting] {
				waits[waiting] = true
				visit(waiting)
			}
		}
	}
	for _, id := range others {
		visit(id)
	}
	return slices.DeleteFunc(slices.Clone(some), func(id model.StepID) bool { return waits[id] })
}

// removeHost adds the removal of one host, in the order described at the top of model/item.go. The
// last parameter lists the steps on other hosts that must finish before this host stops. The result
// lists the steps after which nothing runs on the host.
func (g *Graph) removeHost(l model.Departure, elsewhere []model.StepID) (stopped []model.StepID) {
	here, asked := g.Observed.Leaving[l.Name]
	if !l.Forgotten && (!asked || here.Err != nil) {
		return nil // the host is unreachable: it stays in the cluster's records, and CheckDepartures reports it
	}
	var last []model.StepID // steps that must finish before the host's record is deleted
	node, err := g.Observed.Cluster.Node(l.Name)
	if err != nil {
		node = fact.Node{} // CheckDepartures reports the error
	}
	if drain := (resource.Drain{Node: l.Name}); node.Exists && !l.Forgotten {
		change, _ := drain.Diff(g.Observed.Cluster) // can't fail: the node was observed
		drained := g.Add(model.Cluster, drain, change, nil)
		for i := range g.Items {
			if item := &g.Items[i]; item.Change.Changes() && (g.LeadsToPods(*item.Step) || g.movesDNSPods(item.Step)) {
				g.Wait(item.Step.ID(), drained)
			}
		}
		elsewhere = append(slices.Clone(elsewhere), drained)
	}
	if !l.Forgotten {
		last, stopped = g.clearHost(l.Name, here.Facts, elsewhere)
	}
	// The step also keeps a forgotten host from registering, so it runs even if the Node is gone.
	if node.Exists || l.Forgotten && err == nil && (inventory.Host{Roles: l.Roles}).IsNode() {
		orphan := resource.Orphan{Was: resource.NewID(resource.KindNode, l.Name)}
		change, _ := orphan.Diff(fact.Set{}) // an orphan's Diff reads no facts and can't fail
		if l.Forgotten {
			change.Reasons[0].Text += "; an admission policy keeps it from registering again"
		}
		last = append(last, g.Add(model.Cluster, orphan, change, slices.Concat(last, elsewhere)))
	}
	if l.Unknown {
		return stopped
	}
	text := cmp.Or(g.Removal.Outcome, "removed from the inventory; its data is kept")
	if l.Forgotten {
		text = "permanently lost; nothing is changed on it"
	}
	g.Add(model.Cluster, resource.Orphan{Was: resource.Host{Name: l.Name}.ID()},
		resource.Change{Action: resource.Delete, Reasons: []resource.Reason{{Cause: resource.Intent, Text: text}}}, slices.Concat(last, elsewhere))
	return stopped
}

// Uninstall adds the steps that remove everything from a host.
func (g *Graph) Uninstall(host string) {
	g.rule = ruleNamed("remove-hosts")
	first := len(g.Items)
	g.clearHost(host, g.Observed.Hosts[host].Facts, nil)
	g.commitTo(g.Items[first:])
}

// clearHost adds the deletion of every resource in a host's state file. It stops the kubelet, then
// the kubelet's containers, then the other services, and then deletes the remaining resources. The
// first result lists all these steps. The second result lists the steps after which no service runs.
func (g *Graph) clearHost(host string, facts fact.Set, before []model.StepID) (all, stopped []model.StepID) {
	state, runtime := facts.Host.State, component.RuntimeKind{}
	for _, r := range component.RuntimeKinds() {
		if state.Resources[string(layout.UnitID(r.Unit))] != nil {
			runtime = r
		}
	}
	first, rest := before, []model.Item(nil)
	step := func(r resource.Resource, change resource.Change, after []model.StepID) []model.StepID {
		id := g.Add(host, r, change, after)
		all = append(all, id)
		return []model.StepID{id}
	}
	for _, item := range model.Orphans(host, state, func(id resource.ID) bool { return !model.RecordedOnControlPlane(id) }) {
		if g.Removal.Reason != "" && item.Change.Changes() {
			item.Change.Reasons = []resource.Reason{{Cause: resource.Intent, Text: g.Removal.Reason}}
		}
		if item.Step.Resource.ID() == layout.UnitID(layout.KubeletUnit) {
			first = step(item.Step.Resource, *item.Change, first)
		} else {
			rest = append(rest, item)
		}
	}
	containers := resource.Containers{Runtime: runtime.Unit}
	if g.Removal.Containers != nil {
		containers = g.Removal.Containers(facts, runtime)
	}
	if runtime.Unit != "" && (state.Resources[string(layout.UnitID(layout.KubeletUnit))] != nil || containers.All) {
		change, _ := containers.Diff(fact.Set{}) // reads no facts and can't fail
		first = step(containers, change, first)
	}
	isImage := func(item model.Item) bool { return item.Step.Resource.ID().Kind() == resource.KindImage }
	if containers.Removed && !containers.All && runtime.Unit != "" { // the runtime stays installed, so remove kinstall's images before it stops
		for _, item := range rest {
			if isImage(item) {
				first = append(slices.Clone(first), step(item.Step.Resource, *item.Change, first)...)
			}
		}
		rest = slices.DeleteFunc(rest, isImage)
	}
	var programs []model.StepID
	for _, item := range rest {
		if model.Describe(item.Step.Resource.ID()).Program() {
			after := first
			if g.PhaseOf(item.Step) != PhaseDepartures { // keepalived is ordered separately, see virtualIPMovesOnce
				after = nil
			}
			programs = append(programs, step(item.Step.Resource, *item.Change, after)...)
		}
	}
	stopped = programs
	if len(stopped) == 0 {
		stopped = first
	}
	for _, item := range rest {
		if isImage(item) { // a stopped runtime can't delete images, so they stay on the host
			item.Change = &resource.Change{Action: resource.NoOp}
		}
		if !model.Describe(item.Step.Resource.ID()).Program() {
			step(item.Step.Resource, *item.Change, stopped)
		}
	}
	if g.Removal.Finish != nil {
		all = append(all, g.Removal.Finish(g, host, facts, all)...)
	}
	return all, stopped
}

// LeadsToPods reports whether a step configures the routes or tunnels to other hosts' pods.
func (g *Graph) LeadsToPods(s model.Step) bool {
	_, filters := component.TunnelRule(s.Resource.ID())
	return !model.IsLeaving(g.Leaving, s.Host) && (s.Successor || filters || model.CarriesPods(s.Resource.ID()) || s.Rollout != nil && s.Rollout.Group == model.GroupNetworks)
}

// Add appends a step with the given dependencies, and returns its ID.
func (g *Graph) Add(host string, r resource.Resource, change resource.Change, after []model.StepID) model.StepID {
	step := &model.Step{Host: host, Resource: r}
	g.Items = append(g.Items, model.Item{Step: step, Change: &change})
	g.Wait(step.ID(), after...)
	return step.ID()
}

// ofAddon reports whether a resource belongs to an add-on, or is the deletion of an add-on's
// resource.
func ofAddon(r resource.Resource) bool {
	orphan, ok := r.(resource.Orphan)
	return ok && orphan.OfAddon() || component.AddonOf(r) != ""
}
