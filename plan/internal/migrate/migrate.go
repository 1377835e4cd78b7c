// Package migrate plans the migration from a built-in pod network to Cilium, one node at a time. It
// follows https://docs.cilium.io/en/stable/installation/k8s-install-migration/: both networks run at
// once with separate address ranges, and each node routes between them.
//
// No progress is stored. A node has migrated when kinstall's CNI configuration is gone.
package migrate

import (
	"encoding/json"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/podnetwork"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Planner adds the migration to an ordinary apply that replaces a built-in network with Cilium.
type Planner struct{ apply.Ordinary }

// Queries adds the query for kinstall's CNI configuration, which the plan no longer has.
func (p Planner) Queries(x *model.Index, host string) []fact.Query {
	queries := p.Ordinary.Queries(x, host)
	if h, _ := x.Host(host); h.IsNode() && x.Inventory.Network.Addon != "" {
		return fact.Merge(queries, []fact.Query{{Kind: fact.KindFile, Name: layout.CNIConfig}})
	}
	return queries
}

// LaterQueries asks for the pods that the migration evicts.
func (p Planner) LaterQueries(v model.View) []fact.Query {
	queries := p.Ordinary.LaterQueries(v)
	if m := find(v); m != nil && len(m.pending) > 0 {
		more := []fact.Query{{Kind: fact.KindPlacement}}
		for _, name := range m.pending {
			more = append(more, fact.Query{Kind: fact.KindNode, Name: name, Pods: true})
		}
		return fact.Merge(queries, more)
	}
	return queries
}

// migration is a change from a built-in network to Cilium.
type migration struct {
	model.View
	release resource.Release
	found   fact.Release
	pending []string // the nodes that are still on the old network, in the order of their migration
}

// find returns nil unless a host has a built-in network, and Cilium's chart is the inventory's network.
func find(v model.View) *migration {
	inv := v.Plan.Inventory
	i := slices.IndexFunc(inv.Addons, func(a *inventory.Addon) bool { return a.Name == inv.Network.Addon && a.Chart != "" })
	if i < 0 || !slices.ContainsFunc(inv.Nodes(), func(h *inventory.Host) bool { return model.HasOwnCNI(v.Observed.Facts(h.Name)) }) {
		return nil
	}
	m := &migration{View: v, release: component.ReleaseOf(inv.Addons[i])}
	if m.found, _ = v.Observed.Cluster.Release(m.release.ID().Name()); !strings.HasPrefix(m.found.Chart, "cilium-") {
		return nil
	}
	// An interrupted run's node is out of service, so it comes first.
	var resumed, workers, controlPlane []string
	for _, h := range inv.Nodes() {
		switch node, _ := v.Observed.Cluster.Node(h.Name); {
		case !model.Exists(v.Observed.Facts(h.Name), layout.CNIConfig):
		case node.Cordon == resource.CordonForTurn:
			resumed = append(resumed, h.Name)
		case h.Has(inventory.RoleMaster):
			controlPlane = append(controlPlane, h.Name)
		default:
			workers = append(workers, h.Name)
		}
	}
	m.pending = slices.Concat(resumed, workers, controlPlane)
	return m
}

// Diff replaces the outage that an ordinary apply announces with the migration. If the inventory
// rules the migration out, the outage stays, and its hint says what to change.
func (p Planner) Diff(v model.View) *apply.Delta {
	d, m := p.Ordinary.Diff(v), find(v)
	if m == nil {
		return d
	}
	isOutage := func(c model.Disruption) bool { return c.Setting == "network.kind" }
	if obstacles := m.obstacles(); len(obstacles) > 0 && !m.complete() {
		if i := slices.IndexFunc(d.Disruptions, isOutage); i >= 0 {
			d.Disruptions[i].Hint = "to migrate node by node instead, " + strings.Join(obstacles, "; ") + " (docs/guides/networks.md). Otherwise: " + d.Disruptions[i].Hint
		}
		return d
	}
	d.Disruptions = slices.DeleteFunc(d.Disruptions, isOutage)
	d.Risks = slices.DeleteFunc(d.Risks, func(r model.Problem) bool { return r.Code == podnetwork.CodeUnchecked })
	if conflicts := m.conflicts(d); len(conflicts) > 0 {
		d.Problems = append(d.Problems, model.Problem{Code: "migration-conflict", Host: model.Cluster, Summary: "the migration to Cilium can't be combined with " + model.Enumerate(conflicts),
			Hint: "apply it to all hosts of a healthy cluster, and make other changes in a separate apply"})
		return d
	}
	final := podnetwork.Require(v, d.Items)
	for _, item := range d.Items {
		if o, ok := item.Step.Resource.(resource.Orphan); ok && model.CarriesPods(o.Was) {
			item.Step.After = model.SortedIDs(append(slices.Clone(item.Step.After), final))
		}
	}
	if len(m.pending) > 0 {
		m.addSteps(d)
		d.Disruptions = append(d.Disruptions, m.losses()...)
	}
	return d
}

// addSteps installs Cilium and migrates the nodes. The release's own step follows, and replaces the
// values of the migration.
func (m *migration) addSteps(d *apply.Delta) {
	g, items := d.Ordering(), model.ItemsByID(d.Items)
	release := *items[model.NewStepID(model.Cluster, m.release.ID())]
	ready := component.AddonGate(m.release.Name, nil)
	items[model.NewStepID(model.Cluster, ready.ID())].Change.Action = resource.Wait
	earlier := g.Phases()[:slices.Index(g.Phases(), order.PhaseAddons)]
	after := slices.Concat(release.Step.After, model.StepsOf(d.Items, func(item model.Item) bool {
		return item.Change.Action != resource.NoOp && slices.Contains(earlier, g.PhaseOf(item.Step))
	}))
	add := func(host string, r resource.Migration, rollout *model.Rollout, text string) {
		step := &model.Step{Host: host, Resource: r, Rollout: rollout, After: model.SortedIDs(after), Block: model.BlockNetwork}
		d.Items = append(d.Items, model.Item{Step: step, Change: &resource.Change{Action: resource.Update, Reasons: []resource.Reason{{Cause: resource.Intent, Text: text}}}})
		after = []model.StepID{step.ID()}
	}
	add(model.Cluster, resource.Migration{Release: m.release, Checks: []resource.Gate{ready}}, nil, "install Cilium next to the old network, with no pods and no policy enforcement")
	var drains [][]workload.Maintenance
	for i, name := range m.pending {
		add(name, resource.Migration{Checks: m.checks(i)}, &model.Rollout{Evacuate: name, Batch: []string{name}}, "drain the node, and recreate its remaining pods on Cilium")
		node, _ := d.Observed.Cluster.Node(name)
		d.Problems = append(d.Problems, preflight.BarePods(name, node.Pods)...)
		d.Risks = append(d.Risks, preflight.BudgetRisks(d.Plan.Inventory, name, node.Pods, false)...)
		drains = append(drains, []workload.Maintenance{{Node: name, Verb: "moves to Cilium", Drain: true, Rest: workload.Recreate}})
	}
	release.Step.After = model.SortedIDs(slices.Concat(release.Step.After, after))
	release.Change.Action, release.Change.Reasons = resource.Deferred, []resource.Reason{{Cause: resource.Unknown, Text: "gets the inventory's values when all nodes have moved to Cilium"}}
	others := d.Workloads
	d.Forecast(drains)
	d.Workloads = slices.Concat(d.Workloads, others, m.ownOutages())
}

// losses returns the effects on pods that the drains don't announce.
func (m *migration) losses() (all []model.Disruption) {
	var emptyDirs, hostPorts []string
	for _, name := range m.pending {
		node, _ := m.Observed.Cluster.Node(name)
		for _, pod := range node.Networked {
			if pod.EmptyDir && !slices.ContainsFunc(node.Pods, func(evicted fact.NodePod) bool { return evicted.String() == pod.String() }) {
				emptyDirs = append(emptyDirs, pod.String())
			}
			if pod.HostPort {
				hostPorts = append(hostPorts, pod.String())
			}
		}
	}
	if len(emptyDirs) > 0 {
		all = append(all, model.Disruption{Impact: inventory.ImpactDataLoss, Problem: model.Problem{Code: "emptydirs-deleted", Host: model.Cluster,
			Summary: "the migration to Cilium deletes the emptyDir volumes of " + strings.Join(emptyDirs, ", "), Hint: "copy the data that you need first, with `kubectl cp`"}})
	}
	if len(hostPorts) > 0 && m.config()["kube-proxy-replacement"] != "true" {
		all = append(all, model.Disruption{Impact: inventory.ImpactDisruption, Problem: model.Problem{Code: "host-ports-stop", Host: model.Cluster,
			Summary: "on Cilium, hostPort stops working for " + strings.Join(hostPorts, ", "),
			Hint:    `set the chart's kubeProxyReplacement to true. Or set cni.chainingMode to "portmap" in a later apply, and then restart these pods`}})
	}
	return all
}

// ownOutages announces the chart's Deployments with one replica that is not ready yet, and their
// Services. The forecast ignores them, so a drain would refuse to evict them.
func (m *migration) ownOutages() (effects []workload.Effect) {
	placement, _ := m.Observed.Cluster.Placement()
	for _, o := range m.found.Objects {
		var deployment struct {
			Spec struct {
				Replicas int
				Template struct{ Metadata struct{ Labels labels.Set } }
			}
		}
		if o.Kind != "Deployment" || o.Found == nil || json.Unmarshal(o.Manifest, &deployment) != nil || deployment.Spec.Replicas > 1 {
			continue
		}
		name := o.Kind + " " + o.Namespace + "/" + o.Name
		if slices.ContainsFunc(placement.Pods, func(p fact.PlacedPod) bool { return p.Workload == name && p.Ready }) {
			continue
		}
		add := func(code, service string) {
			e := workload.Effect{Code: code, Service: service, Workload: name, Node: m.pending[0], Outage: true}
			e.Summary = e.Subject() + " is down while it moves to another node: 1 replica"
			effects = append(effects, e)
		}
		add(workload.CodeOutage, "")
		for _, s := range m.found.Objects {
			var service struct{ Spec struct{ Selector labels.Set } }
			if s.Kind == "Service" && json.Unmarshal(s.Manifest, &service) == nil && len(service.Spec.Selector) > 0 && service.Spec.Selector.AsSelector().Matches(deployment.Spec.Template.Metadata.Labels) {
				add(workload.CodeServiceOutage, s.Namespace+"/"+s.Name)
			}
		}
	}
	return effects
}

// checks returns the health checks of the pending node i. Its pods and those of another node must
// reach each other in both directions. If possible, that node is still on the old network.
func (m *migration) checks(i int) []resource.Gate {
	usable := func(host string, peers ...fact.Query) resource.Gate {
		return resource.Gate{Check: resource.Check{Kind: resource.CheckUsable, Host: host}, Asks: peers}
	}
	node, peers := m.pending[i], slices.Clone(m.pending[i+1:min(i+2, len(m.pending))])
	if nodes := m.Plan.Inventory.Nodes(); len(peers) == 0 {
		for _, h := range nodes[:min(2, len(nodes))] {
			if h.Name != node {
				peers = append(peers, h.Name)
			}
		}
	}
	if len(peers) == 0 {
		return []resource.Gate{usable(node)}
	}
	return []resource.Gate{usable(node, fact.Query{Kind: fact.KindNode, Name: peers[0]}), usable(peers[0], fact.Query{Kind: fact.KindNode, Name: node})}
}
