package plan

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// depart adds the steps that remove hosts from the cluster.
func (g *orderGraph) depart() {
	if len(g.Leaving) == 0 {
		return
	}
	var elsewhere, remade []StepID
	for i := range g.Items {
		item := &g.Items[i]
		switch kind := describe(item.Step.Resource.ID()); {
		case item.Change.Changes() && kind.Remade && kind.Scope == resource.ScopeCluster:
			remade = append(remade, item.Step.ID())
		case item.Change.Changes() || item.Change.Action == resource.Wait:
			elsewhere = append(elsewhere, item.Step.ID())
		}
	}
	elsewhere = g.independent(elsewhere, remade)
	for _, l := range g.Leaving {
		stopped := g.leaves(l, elsewhere)
		for _, id := range remade { // the host's daemons would recreate the resource while they run
			g.wait(id, stopped...)
		}
	}
}

// independent returns the steps in some that don't depend, even indirectly, on any step in others.
// A service's inputs are written during its rolling update, so they inherit the service's
// dependencies.
func (g *orderGraph) independent(some, others []StepID) []StepID {
	if len(others) == 0 {
		return some
	}
	next := map[StepID][]StepID{} // reverse edges: the steps that wait for each step
	for i := range g.Items {
		id := g.Items[i].Step.ID()
		for _, before := range slices.Concat(g.Items[i].Step.After, g.pending[id]) {
			next[before] = append(next[before], id)
		}
		if g.Items[i].Step.Rollout != nil && g.Items[i].Change.Changes() {
			next[id] = append(next[id], inputSteps(g.Items[i].Step.Host, resource.InputsOf(g.Items[i].Step.Resource))...)
		}
	}
	waits := map[StepID]bool{}
	var visit func(StepID)
	visit = func(id StepID) {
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
	return slices.DeleteFunc(slices.Clone(some), func(id StepID) bool { return waits[id] })
}

// leaves adds the removal of one host, in the order described at the top of departures.go.
// elsewhere are the steps on other hosts that must finish before the host stops. It returns the
// steps after which nothing runs on the host.
func (g *orderGraph) leaves(l Departure, elsewhere []StepID) (stopped []StepID) {
	here, asked := g.Observed.Leaving[l.Name]
	if !l.Forgotten && (!asked || here.Err != nil) {
		return nil // the host stays recorded, and checkDepartures reports it
	}
	var last []StepID // steps that must finish before the host's record is deleted
	node, err := g.Observed.Cluster.Node(l.Name)
	if err != nil {
		node = fact.Node{} // checkDepartures reports the error
	}
	if drain := (resource.Drain{Node: l.Name}); node.Exists && !l.Forgotten {
		change, _ := drain.Diff(g.Observed.Cluster) // can't fail: the node was observed
		drained := g.add(Cluster, drain, change, nil)
		for i := range g.Items {
			if item := &g.Items[i]; item.Change.Changes() && g.leadsToPods(*item.Step) {
				g.wait(item.Step.ID(), drained)
			}
		}
		elsewhere = append(slices.Clone(elsewhere), drained)
	}
	if !l.Forgotten {
		last, stopped = g.clear(l.Name, here.Facts, elsewhere)
	}
	if node.Exists {
		orphan := resource.Orphan{Was: resource.NewID(resource.KindNode, l.Name)}
		change, _ := orphan.Diff(fact.Set{}) // an orphan's Diff reads no facts and can't fail
		last = append(last, g.add(Cluster, orphan, change, slices.Concat(last, elsewhere)))
	}
	if l.Unknown {
		return stopped
	}
	text := "left the inventory; data on it stay"
	switch {
	case l.Forgotten:
		text = "gone for good; nothing is changed on it"
	case g.Reset != nil:
		text = "left the cluster; it is as before kinstall"
	}
	g.add(Cluster, resource.Orphan{Was: resource.Host{Name: l.Name}.ID()},
		resource.Change{Action: resource.Delete, Reasons: []resource.Reason{{Cause: resource.Intent, Text: text}}}, slices.Concat(last, elsewhere))
	return stopped
}

// Uninstall adds the steps that remove everything from a host.
func (g *orderGraph) Uninstall(host string) {
	g.rule = ruleNamed("remove-hosts")
	first := len(g.Items)
	g.clear(host, g.Observed.Hosts[host].Facts, nil)
	g.commitTo(g.Items[first:])
}

// clear adds the deletion of every resource in a host's state file. It stops the kubelet, then the
// kubelet's containers, then the other services, and then deletes the rest. A reset also restores
// the host's original files and settings. clear returns all these steps, and the steps after which
// no service runs.
func (g *orderGraph) clear(host string, facts fact.Set, before []StepID) (all, stopped []StepID) {
	state, runtime := facts.Host.State, runtimeKind{}
	for _, r := range runtimeKinds() {
		if state.Resources[string(unitID(r.unit))] != nil {
			runtime = r
		}
	}
	first, rest := before, []Item(nil)
	step := func(r resource.Resource, change resource.Change, after []StepID) []StepID {
		id := g.add(host, r, change, after)
		all = append(all, id)
		return []StepID{id}
	}
	for _, item := range orphans(host, state, func(id resource.ID) bool { return !kept(id) }) {
		if g.Reset != nil && item.Change.Changes() {
			item.Change.Reasons = []resource.Reason{{Cause: resource.Intent, Text: "the host is reset"}}
		}
		if item.Step.Resource.ID() == unitID(KubeletUnit) {
			first = step(item.Step.Resource, *item.Change, first)
		} else {
			rest = append(rest, item)
		}
	}
	containers := resource.Containers{Runtime: runtime.unit, Removed: g.Reset != nil}
	containers.All = containers.Removed && broughtRuntime(facts, runtime)
	if runtime.unit != "" && (state.Resources[string(unitID(KubeletUnit))] != nil || containers.All) {
		change, _ := containers.Diff(fact.Set{}) // reads no facts and can't fail
		first = step(containers, change, first)
	}
	isImage := func(item Item) bool { return item.Step.Resource.ID().Kind() == resource.KindImage }
	if containers.Removed && !containers.All && runtime.unit != "" { // remove images while the runtime still runs
		for _, item := range rest {
			if isImage(item) {
				first = append(slices.Clone(first), step(item.Step.Resource, *item.Change, first)...)
			}
		}
		rest = slices.DeleteFunc(rest, isImage)
	}
	var programs []StepID
	for _, item := range rest {
		if describe(item.Step.Resource.ID()).Program() {
			after := first
			if g.phaseOf(item.Step) != phaseDepartures { // keepalived, see addressMovesOnce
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
		if isImage(item) { // the runtime is stopped by then, so its images stay
			item.Change = &resource.Change{Action: resource.NoOp}
		}
		if !describe(item.Step.Resource.ID()).Program() {
			step(item.Step.Resource, *item.Change, stopped)
		}
	}
	return append(all, g.restoreOriginals(host, facts, all)...), stopped
}

// leadsToPods reports whether a step configures the routes or tunnels to other hosts' pods.
func (g *orderGraph) leadsToPods(s Step) bool {
	return !isLeaving(g.Leaving, s.Host) && (s.Successor || carriesPods(s.Resource.ID()) || s.Rollout != nil && s.Rollout.Group == groupNetworks)
}

// restoreOriginals adds the last step on a host that is reset, which restores the original files
// and settings after everything else is removed. It returns nil if there is nothing to restore.
func (g *orderGraph) restoreOriginals(host string, facts fact.Set, after []StepID) []StepID {
	if g.Reset == nil {
		return nil
	}
	change, err := g.Reset.Diff(facts)
	if err != nil {
		g.Problems = append(g.Problems, Problem{Host: host, Summary: fmt.Sprintf("what was there before kinstall is not known: %v", err), Hint: "look at " + fact.OriginalsPath + " on the host"})
		return nil
	}
	if !change.Changes() {
		return nil
	}
	return []StepID{g.add(host, *g.Reset, change, after)}
}

// broughtRuntime reports whether kinstall installed a host's runtime, so that all its containers
// and images may be removed.
func broughtRuntime(facts fact.Set, runtime runtimeKind) bool {
	list, err := facts.File(fact.OriginalsPath)
	return err == nil && slices.ContainsFunc(fact.ParseOriginals(list.Content), func(o fact.Original) bool { return o.Name == runtime.data && o.Absent() })
}

// add appends a step that waits for the steps in after, and returns its ID.
func (g *orderGraph) add(host string, r resource.Resource, change resource.Change, after []StepID) StepID {
	step := &Step{Host: host, Resource: r}
	g.Items = append(g.Items, Item{step, &change})
	g.wait(step.ID(), after...)
	return step.ID()
}
