package plan

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// Delta is the difference between a plan and the observed state. It lists exactly the changes that
// apply makes, in a valid order.
type Delta struct {
	Plan        *Plan
	Observed    Observed
	Items       []Item // every step of every reachable host, changed or not
	Unreachable map[string]error
	// The field Later lists the changes that are postponed because of unreachable hosts. See
	// Plan.SkipUnreachable.
	Later    []Postponed
	Problems []Problem
	// Risks are warnings to review before an apply.
	Risks []Problem
	// Disruptions lists the changed inventory settings that can cause harm. The result of
	// Delta.Destructive includes them.
	Disruptions []Disruption
	// Health lists defects of the running cluster, and checks that could not run.
	Health []HealthFinding
	// BlockedAddons are the add-ons that are left out of Items because they would fail. Health has
	// the reasons.
	BlockedAddons []string
	// Upgrade describes the version changes. It is nil if no version changes.
	Upgrade *Upgrade
	// The field Leaving lists the hosts that are being removed.
	Leaving []Departure
	// The field Turns lists the rolling updates. Each Turn updates one service on one host.
	Turns []Turn

	restores    []resource.EtcdRestore   // one for each etcd member; nil without a restore
	members     []membership.Change      // changes of etcd's member list
	keys        []keyring.Change         // changes of the encryption keys
	objects     map[StepID]fact.Object   // see ObservedObject
	regenerated []StepID                 // Secrets for which a chart upgrade generates new values
	edges       map[StepID][]order.Edges // the edges that ordering rules added, keyed by the step that waits
	rebootOrder []Phase                  // the batches of a rolling reboot
	keyRecord   keyset.Record            // the fingerprints of the cluster's keys, as the control-plane nodes have recorded them
	takingOver  bool                     // the delta takes over hosts from kubeadm, or ends such a takeover
}

// Diff compares the plan with the observed state.
func (p *Plan) Diff(observed Observed) *Delta {
	if p.Dismantles() {
		return p.dismantle(observed)
	}
	if problem := p.CheckPKI(observed); problem != nil {
		return &Delta{Plan: p, Observed: observed, Unreachable: p.unreachable(observed), Problems: []Problem{*problem}}
	}
	if p.ends != "" {
		return p.endTakeover(observed)
	}
	shared := p.index().ClusterState(observed)
	delta := p.newDelta(observed, shared)
	delta.runPreflight()

	// Compare each step with the observed state.
	delta.diffSteps()
	delta.protectEtcdData()
	delta.registerAgain()
	delta.checkHealth()
	if p.restores == nil { // a restore restarts the controllers anyway
		delta.verifyControllers()
	}
	delta.verifyUnusable()
	addons := delta.judgeAddons()
	delta.planTakeover()
	delta.activateGates()

	// Find the resources to delete.
	networkOrphans, otherOrphans := delta.findOrphans(shared, addons.expanded)
	otherOrphans = addons.prune(otherOrphans)
	addons.findBroken()
	delta.reloadBalancers()
	delta.replaceBalancers(otherOrphans)

	// Order the changes, and group them into rolling updates.
	delta.reorder(func(g *order.Graph) { g.Arrange(networkOrphans, otherOrphans) })
	addons.dropBlocked()
	addons.reportContested()
	delta.adjustKubeletRollouts()
	delta.replaceAPIServersWithKubelets()
	delta.Turns = delta.turns()
	delta.checkExternalNetwork()
	delta.checkSettings(observed.Cluster) // pass the original facts, because newDelta removes the cluster's facts from delta.Observed for a restore
	delta.postpone()
	delta.backupFirst()
	delta.checkTakeover()
	delta.refuseWrongMachines()
	if p.Reboots() {
		return delta.reboots()
	}
	return delta
}

// newDelta returns a delta without items. It determines which etcd members are restored, which
// hosts are removed and which versions change.
func (p *Plan) newDelta(observed Observed, shared fact.State) *Delta {
	d := &Delta{Plan: p, Observed: observed, Leaving: p.departures(shared), takingOver: len(p.imported().Pending(observed)) > 0}
	if p.restores != nil {
		d.restores = p.etcdRestores(observed)
		d.Observed = beforeRestore(observed, d.restores)
	}
	d.Unreachable, d.Upgrade = p.unreachable(d.Observed), p.upgrade(d.Observed)
	return d
}

// findOrphans returns the steps that delete orphans. An orphan is a resource that a state file
// lists and that the plan no longer has. The first result holds the orphans that carry pod traffic,
// and the second result holds the rest.
//
// The parameter "expanded" lists the resources whose steps Diff has added, such as the objects of Helm
// releases. They are not orphans, although the plan has no steps for them.
func (d *Delta) findOrphans(shared fact.State, expanded map[resource.ID]bool) (network, other []Item) {
	p, observed := d.Plan, d.Observed
	wanted := map[resource.ID]bool{} // reused for each host
	collect := func(host string, state fact.State, counts func(resource.ID) bool) {
		clear(wanted)
		var routes resource.StaticRoutes
		for _, s := range p.index().ByHost[host] {
			wanted[s.Resource.ID()] = true
			if r, ok := s.Resource.(resource.StaticRoutes); ok {
				routes = r
			}
		}
		for _, item := range model.Orphans(host, state, func(id resource.ID) bool { return !wanted[id] && counts(id) }) {
			if was := item.Step.Resource.ID(); was.Kind() == resource.KindRoute && routes.Table != nil && routes.Leads(was.Name()) {
				// Earlier versions of kinstall listed each route separately in the state file. The
				// resource StaticRoutes now covers this route. Keep the route on the host, and
				// remove only its old entry from the state file.
				item.Change = &resource.Change{Action: resource.NoOp}
				other = append(other, item)
			} else if model.CarriesPods(item.Step.Resource.ID()) {
				network = append(network, item)
			} else {
				other = append(other, item)
			}
		}
	}
	for _, host := range p.Hosts() {
		if d.Unreachable[host] != nil {
			continue
		}
		collect(host, observed.Hosts[host].Facts.Host.State, func(id resource.ID) bool {
			return !model.RecordedOnControlPlane(id) && (!p.limited || !madeByDaemonSet(id, shared)) // with -limit, a DaemonSet is not deleted, so the resources that it created must stay too
		})
	}
	if !p.limited { // excluded hosts may still use cluster-wide resources
		// Skip Node objects. The ordering rule "remove-hosts" deletes a Node object when it removes
		// the node's host.
		collect(Cluster, shared, func(id resource.ID) bool {
			return model.IsClusterWide(id) && id.Kind() != resource.KindNode && !expanded[id]
		})
	}
	return network, other
}

// madeByDaemonSet reports whether a resource on a host was created by one of the DaemonSets that
// kinstall deploys. The parameter "shared" is the cluster-wide state that the control-plane nodes
// store.
func madeByDaemonSet(id resource.ID, shared fact.State) bool {
	_, flannel := shared.Record(string(layout.FlannelDaemonSet))
	return id.Kind() == resource.KindPolicyRules || flannel && model.CarriesPods(id) && model.Describe(id).Remade
}

// The method "unreachable" returns the plan's hosts that could not be observed, with the errors.
func (p *Plan) unreachable(observed Observed) map[string]error {
	unreachable := map[string]error{}
	for _, host := range p.Hosts() {
		switch o, asked := observed.Hosts[host]; {
		case !asked:
			unreachable[host] = fact.ErrNotObserved
		case o.Err != nil:
			unreachable[host] = o.Err
		}
	}
	return unreachable
}

// diffSteps compares the steps of all reachable hosts with their observed state.
func (d *Delta) diffSteps() {
	d.Items = make([]Item, 0, len(d.Plan.Steps))
	for _, step := range d.Plan.Steps {
		if d.Unreachable[step.Host] != nil {
			continue
		}
		item, err := d.diffStep(step, d.Observed.Facts(step.Host))
		if err != nil {
			d.Problems = append(d.Problems, Problem{Host: step.Host, Summary: fmt.Sprintf("%s: %v", step.Resource.ID(), err)})
			continue
		}
		d.Items = append(d.Items, item)
	}
}

func (d *Delta) diffStep(planned Step, found fact.Set) (Item, error) {
	step, facts := d.adjustForMembership(planned, found)
	if o, ok := step.Resource.(resource.Object); ok && o.Addon {
		o.Conditional = true // if the API server rejects the object, only its add-on is blocked; see addonJudge.checkRefusal
		step.Resource = o
	}
	if c, ok := step.Resource.(resource.PKICopy); ok {
		c.Latest = d.keyRecord
		step.Resource = c
	}
	if change := d.diffDNSService(step); change != nil {
		return Item{Step: &step, Change: change}, nil
	}
	change, err := step.Resource.Diff(facts)
	if err != nil {
		return Item{}, err
	}
	if host, ok := step.Resource.(resource.Host); ok {
		change.Record = d.Plan.remember(host.Name, d.Observed)
	}
	if known, ok := facts.Host.State.Record(string(step.Resource.ID())); ok && known.Equal(change.Record) {
		change.Record = known // the two records are equal, so share one of them to save memory
	}
	return Item{Step: &step, Change: &change}, nil
}

// activateGates marks the gates (health checks) that must run during apply. A gate runs if one of
// the steps that it waits for has a change.
func (d *Delta) activateGates() {
	changed := map[StepID]bool{}
	for i := range d.Items {
		item := &d.Items[i]
		if _, isGate := item.Step.Resource.(resource.Gate); isGate {
			// There are two exceptions. A restore runs all gates. An upgrade always runs etcd's
			// gate, so that etcd is checked before any API server changes.
			if d.Plan.restores != nil || d.Upgrade != nil && item.Step.Resource.ID() == layout.EtcdGateID || slices.ContainsFunc(item.Step.After, func(before StepID) bool { return changed[before] }) {
				item.Change.Action = resource.Wait
			}
		}
		if item.Change.Action != resource.NoOp {
			changed[item.Step.ID()] = true
		}
	}
}

// Summary counts the changes of a delta.
type Summary struct {
	Create         int `json:"create"`
	Change         int `json:"change"`
	Delete         int `json:"delete"`
	Restart        int `json:"restart"`
	Check          int `json:"check"`
	Deferred       int `json:"deferred"`
	HostsChanged   int `json:"hosts_changed"`
	HostsUnchanged int `json:"hosts_unchanged"`
	Hosts          int `json:"hosts"`
	Unreachable    int `json:"unreachable"`
	// The number of changes that wait for unreachable hosts.
	Later int `json:"later"`
	// The number of changes to Kubernetes objects and etcd keys. They belong to no host.
	Cluster int `json:"cluster"`
	// The number of changes on the local machine.
	Operator int `json:"operator"`
}

// Changes is the number of resources that would change.
func (s Summary) Changes() int {
	return s.Create + s.Change + s.Delete + s.Restart + s.Check + s.Deferred
}

// Summary counts the delta's changes.
func (d *Delta) Summary() Summary {
	s := Summary{Unreachable: len(d.Unreachable), Later: len(d.Later), Hosts: len(d.Hosts())}
	touched := map[string]bool{}
	for _, item := range d.Items {
		switch item.Change.Action {
		case resource.Create:
			s.Create++
		case resource.Update, resource.Replace:
			s.Change++
		case resource.Delete:
			s.Delete++
		case resource.Restart, resource.Reload:
			s.Restart++
		case resource.Verify:
			s.Check++
		case resource.Deferred:
			s.Deferred++
		}
		switch {
		case !item.Change.Changes():
		case item.Step.Host == Cluster:
			s.Cluster++
		case item.Step.Host == Operator:
			s.Operator++
		default:
			touched[item.Step.Host] = true
		}
	}
	for _, host := range d.Hosts() {
		switch {
		case touched[host]:
			s.HostsChanged++
		case d.Unreachable[host] == nil:
			s.HostsUnchanged++
		}
	}
	return s
}
