package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// depart adds the steps that remove hosts from the cluster.
func (d *Delta) depart(o order) {
	if len(d.Leaving) == 0 {
		return
	}
	var elsewhere, remade []StepID
	for i := range d.Items {
		item := &d.Items[i]
		switch kind := describe(item.Step.Resource.ID()); {
		case item.Change.Changes() && kind.Remade && kind.Scope == resource.ScopeCluster:
			remade = append(remade, item.Step.ID())
		case item.Change.Changes() || item.Change.Action == resource.Wait:
			elsewhere = append(elsewhere, item.Step.ID())
		}
	}
	elsewhere = d.independent(o, elsewhere, remade)
	for _, l := range d.Leaving {
		stopped := d.leaves(o, l, elsewhere)
		for _, id := range remade { // the host's daemons would recreate the resource while they run
			o.wait(id, stopped...)
		}
	}
}

// independent returns the steps in some that don't depend, even indirectly, on any step in others.
// A service's inputs are written during its rolling update, so they inherit the service's
// dependencies.
func (d *Delta) independent(o order, some, others []StepID) []StepID {
	if len(others) == 0 {
		return some
	}
	next := map[StepID][]StepID{} // reverse edges: the steps that wait for each step
	for i := range d.Items {
		id := d.Items[i].Step.ID()
		for _, before := range slices.Concat(d.Items[i].Step.After, o[id]) {
			next[before] = append(next[before], id)
		}
		if d.Items[i].Step.Rollout != nil && d.Items[i].Change.Changes() {
			next[id] = append(next[id], inputSteps(d.Items[i].Step.Host, resource.InputsOf(d.Items[i].Step.Resource))...)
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
func (d *Delta) leaves(o order, l Departure, elsewhere []StepID) (stopped []StepID) {
	here, asked := d.Observed.Leaving[l.Name]
	if !l.Forgotten && (!asked || here.Err != nil) {
		return nil // the host stays recorded, and checkDepartures reports it
	}
	var last []StepID // steps that must finish before the host's record is deleted
	node, err := d.Observed.Cluster.Node(l.Name)
	if err != nil {
		node = fact.Node{} // checkDepartures reports the error
	}
	if drain := (resource.Drain{Node: l.Name}); node.Exists && !l.Forgotten {
		change, _ := drain.Diff(d.Observed.Cluster) // can't fail: the node was observed
		drained := d.add(o, Cluster, drain, change, nil)
		for i := range d.Items {
			if item := &d.Items[i]; item.Change.Changes() && d.leadsToPods(*item.Step) {
				o.wait(item.Step.ID(), drained)
			}
		}
		elsewhere = append(slices.Clone(elsewhere), drained)
	}
	if !l.Forgotten {
		last, stopped = d.clear(o, l.Name, here.Facts, elsewhere)
	}
	if node.Exists {
		orphan := resource.Orphan{Was: resource.NewID(resource.KindNode, l.Name)}
		change, _ := orphan.Diff(fact.Set{}) // an orphan's Diff reads no facts and can't fail
		last = append(last, d.add(o, Cluster, orphan, change, slices.Concat(last, elsewhere)))
	}
	if l.Unknown {
		return stopped
	}
	text := "left the inventory; data on it stay"
	switch {
	case l.Forgotten:
		text = "gone for good; nothing is changed on it"
	case d.Plan.reset != nil:
		text = "left the cluster; it is as before kinstall"
	}
	d.add(o, Cluster, resource.Orphan{Was: resource.Host{Name: l.Name}.ID()},
		resource.Change{Action: resource.Delete, Reasons: []resource.Reason{{Cause: resource.Intent, Text: text}}}, slices.Concat(last, elsewhere))
	return stopped
}

// clear adds the deletion of every resource in a host's state file. It stops the kubelet, then the
// kubelet's containers, then the other services, and then deletes the rest. A reset also restores
// the host's original files and settings. clear returns all these steps, and the steps after which
// no service runs.
func (d *Delta) clear(o order, host string, facts fact.Set, before []StepID) (all, stopped []StepID) {
	state, runtime := facts.Host.State, runtimeKind{}
	for _, r := range runtimeKinds() {
		if state.Resources[string(unitID(r.unit))] != nil {
			runtime = r
		}
	}
	first, rest := before, []Item(nil)
	step := func(r resource.Resource, change resource.Change, after []StepID) []StepID {
		id := d.add(o, host, r, change, after)
		all = append(all, id)
		return []StepID{id}
	}
	for _, item := range orphans(host, state, func(id resource.ID) bool { return !kept(id) }) {
		if d.Plan.reset != nil && item.Change.Changes() {
			item.Change.Reasons = []resource.Reason{{Cause: resource.Intent, Text: "the host is reset"}}
		}
		if item.Step.Resource.ID() == unitID(KubeletUnit) {
			first = step(item.Step.Resource, *item.Change, first)
		} else {
			rest = append(rest, item)
		}
	}
	containers := resource.Containers{Runtime: runtime.unit, Removed: d.Plan.reset != nil}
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
			if d.phaseOf(item.Step) != phaseDepartures { // keepalived, see addressMovesOnce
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
	return append(all, d.restoreOriginals(o, host, facts, all)...), stopped
}

// leadsToPods reports whether a step configures the routes or tunnels to other hosts' pods.
func (d *Delta) leadsToPods(s Step) bool {
	return !isLeaving(d.Leaving, s.Host) && (s.Successor || carriesPods(s.Resource.ID()) || s.Rollout != nil && s.Rollout.Group == groupNetworks)
}
