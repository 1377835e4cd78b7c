package apply

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// LaterQueries returns the cluster queries that depend on the first answers: those of a minor
// upgrade, and the placement of all pods if the plan stops any.
func (Ordinary) LaterQueries(v model.View) []fact.Query {
	queries := upgrade.Queries(v.Plan, v.Observed)
	hasPods := func(name string) bool {
		node, _ := v.Observed.Cluster.Node(name) // only a node that will be drained lists its pods
		return len(node.Pods) > 0 && !node.Drained()
	}
	if slices.ContainsFunc(queries, func(q fact.Query) bool { return q.Pods }) || slices.ContainsFunc(v.Plan.Hosts(), hasPods) ||
		slices.ContainsFunc(v.Leaving, func(l model.Departure) bool {
			node, _ := v.Observed.Cluster.Node(l.Name)
			return !l.Forgotten && node.Exists
		}) {
		queries = append(queries, fact.Query{Kind: fact.KindPlacement})
	}
	return queries
}

// maintenance is the stage that puts the kubelets of a minor upgrade into batches. It returns the
// drains of the apply, in order.
func (d *Delta) maintenance() [][]workload.Maintenance {
	var final []workload.Maintenance
	for _, item := range d.Items {
		if removal, ok := item.Step.Resource.(resource.Drain); ok {
			final = append(final, workload.Maintenance{Node: removal.Node, Verb: "is removed", Drain: true, Final: true, Rest: workload.Stop})
		} else if node := d.drainedNode(item); node != "" && item.Step.Rollout == nil {
			final = append(final, workload.Maintenance{Node: node, Verb: "is drained", Drain: true, Final: true})
		}
	}
	drains := [][]workload.Maintenance{final}
	if !upgrade.ChangesKubernetes(d.Upgrade) {
		return drains
	}
	items := model.ItemsByID(d.Items)
	groups, verb := []string{model.GroupControlPlaneKubelets, model.GroupWorkerKubelets}, "is upgraded"
	if upgrade.IsDowngrade(d.Upgrade) {
		slices.Reverse(groups)
		verb = "is downgraded"
	}
	rest := workload.KeepRunning
	if inventory.MinorsBetween(d.Plan.Inventory.Cluster.Version, "1.35.0") > 0 {
		rest = workload.Reprobe
	}
	for _, group := range groups {
		turns, batches := d.kubeletBatches(group, items)
		for i, batch := range batches {
			var drained []workload.Maintenance
			for _, host := range batch {
				turn := &d.Turns[turns[host]]
				step := items[turn.Step].Step
				rollout := *step.Rollout // copy, because the plan must not change
				rollout.Batch, step.Rollout, turn.Batch = batch, &rollout, i+1
				drained = append(drained, workload.Maintenance{Node: host, Verb: verb, Drain: rollout.Evacuate != "", Rest: rest})
			}
			drains = append(drains, drained)
		}
	}
	return drains
}

// kubeletBatches returns the batches of the Ready nodes in a group whose kubelet changes its minor
// version, and the index of each one's turn. The nodes that an interrupted apply has drained come
// first, because their pods may have no other node.
func (d *Delta) kubeletBatches(group string, items map[model.StepID]*model.Item) (turns map[string]int, batches [][]string) {
	turns = map[string]int{}
	var resumed, others []string
	for i, turn := range d.Turns {
		step := items[turn.Step].Step
		if turn.Group != group || turn.Down || turn.Unchanged || turn.Inconclusive || step.Resource.ID() != layout.UnitID(layout.KubeletUnit) {
			continue
		}
		node, _ := d.Observed.Cluster.Node(step.Host)
		version := cmp.Or(model.KubeletVersion(d.Observed, step.Host), d.Plan.Inventory.Cluster.Version)
		if !node.Ready || inventory.MinorsBetween(version, d.Plan.Inventory.Cluster.Version) == 0 {
			continue
		}
		if turns[step.Host] = i; node.Cordon == resource.CordonForTurn {
			resumed = append(resumed, step.Host)
		} else {
			others = append(others, step.Host)
		}
	}
	if group == model.GroupControlPlaneKubelets {
		return turns, slices.Collect(slices.Chunk(append(resumed, others...), 1))
	}
	if len(resumed) > 0 {
		batches = append(batches, resumed)
	}
	return turns, append(batches, workload.Batches(d.View, others, 0)...)
}

// Forecast is the stage that predicts the effect of the batches on the user's workloads.
func (d *Delta) Forecast(batches [][]workload.Maintenance) {
	d.batches = slices.Concat(d.batches, batches)
	if placement, err := d.Observed.Cluster.Placement(); err == nil && d.KnowsWorkloads(placement) { // else no pod stops, or the API is down
		accepted := workload.AcceptedBy(d.Plan)
		// Pods reach the API servers through a Service, so an outage of the endpoint does not affect them.
		redundant := len(d.Plan.Inventory.With(inventory.RoleMaster)) > 1 && etcd.Voters(d.View) > 2
		noAPI := len(d.apiOutages()) > 0 || !redundant && slices.ContainsFunc(d.Disruptions, func(c model.Disruption) bool { return c.Impact == inventory.ImpactAPIOutage })
		effects, problems := workload.Forecast(placement, batches, workload.Options{WaitForJobs: d.Plan.Inventory.Rollout.WaitForJobs > 0, Accepted: accepted, APIOutage: noAPI})
		d.Workloads, d.Problems = effects, append(d.Problems, problems...)
		if nodes := slices.Concat(batches...); len(nodes) > 0 {
			d.Risks = slices.Concat(d.Risks, accepted.Unknown(placement), workload.SlowPods(placement, nodes, d.Plan.Inventory.Rollout.DrainTimeout), d.Precautions(nodes))
		}
	}
}

// Drains returns the batches of the forecast. Each other node that is drained is a batch of its own.
func (d *Delta) Drains() [][]workload.Maintenance {
	batches, listed := slices.Clone(d.batches), map[string]bool{"": true}
	for _, m := range slices.Concat(batches...) {
		listed[m.Node] = true
	}
	for _, item := range d.Items {
		if r, _ := item.Step.Resource.(resource.Reboot); !r.Finish && !listed[d.drainedNode(item)] {
			listed[d.drainedNode(item)] = true
			batches = append(batches, []workload.Maintenance{{Node: d.drainedNode(item), Drain: true}})
		}
	}
	return batches
}

// KnowsWorkloads reports whether the query for a placement has succeeded. If not, it adds a problem.
func (d *Delta) KnowsWorkloads(placement fact.Placement) bool {
	if placement.Err != "" {
		d.Problems = append(d.Problems, model.Problem{Code: "workloads-unknown", Host: model.Cluster, Summary: "can't check the effect on workloads: " + placement.Err,
			Hint: "run the command again; `kinstall status` shows whether the API is healthy"})
	}
	return placement.Err == ""
}

// Protection returns the limits that keep the run to the forecast.
func (d *Delta) Protection() workload.Protection {
	p := workload.NewProtection(d.View, d.Workloads)
	p.Leases, p.Proxies, p.Pending = d.leases(), d.restartableProxies(), d.pendingNodes()
	return p
}

// NodeChecks returns the user's checks that the apply runs.
func (d *Delta) NodeChecks() []*inventory.NodeCheck {
	checks := d.Plan.Inventory.Rollout.NodeChecks()
	switch {
	case slices.ContainsFunc(d.Items, func(item model.Item) bool { return item.Step.Rollout != nil && item.Step.Rollout.Batch != nil }):
		return checks
	case !slices.ContainsFunc(d.Items, func(item model.Item) bool { return d.drainedNode(item) != "" && item.Step.Rollout == nil }):
		return nil
	}
	var before []*inventory.NodeCheck // the nodes stay out of service
	for _, c := range checks {
		if only := *c; slices.Contains(c.When, inventory.CheckBefore) {
			only.When = []string{inventory.CheckBefore}
			before = append(before, &only)
		}
	}
	return before
}
