package rolling

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// workerReadyTimeout is how long a worker may take to be Ready after its kubelet restarts.
// Pods tolerate a node that is not Ready for five minutes by default, and the rollback must
// finish before they are evicted.
const workerReadyTimeout = 2 * time.Minute

// checkExternalNetwork adds node Ready checks to the rolling updates of container runtimes and
// kubelets, if the user provides the pod network. A node that is Ready before its update must be
// Ready afterwards.
//
// A node that is not Ready gets no such check, because it may still lack a CNI plugin. Its update
// therefore proves nothing, and the node can't be the canary.
func (u updates) checkExternalNetwork(turns []Turn) (risks []model.Problem) {
	if u.Plan.Inventory.Network.Bridged() || len(turns) == 0 {
		return nil
	}
	items := model.ItemsByID(u.Items)
	var unchecked []*Turn
	anyChecked := false
	for i := range turns {
		turn := &turns[i]
		step := items[turn.Step].Step
		h, _ := u.Plan.Host(step.Host)
		if !h.IsNode() || !slices.Contains([]string{model.GroupControlPlaneRuntimes, model.GroupControlPlaneKubelets, model.GroupWorkerRuntimes, model.GroupWorkerKubelets}, turn.Group) {
			continue
		}
		r := *step.Rollout // copy, because the plan must not change
		if h.Has(inventory.RoleMaster) {
			r.Before = slices.Concat(u.readyPeers(h.Name), r.Before)
		}
		if u.expectsReady(*turn, items) {
			anyChecked = true
			r.After = append(slices.Clone(r.After), component.NodeReady(h.Name))
			if turn.Group == model.GroupWorkerKubelets && u.Upgrade == nil {
				r.Timeout = workerReadyTimeout
			}
		} else if !h.Has(inventory.RoleMaster) || model.ControlPlaneRuns(u.Observed, h.Name) {
			// New control-plane nodes are excluded here. They must not wait for the canary, because
			// the canary may wait for their API servers.
			unchecked = append(unchecked, turn)
		}
		step.Rollout = &r
	}
	var hosts []string
	for _, turn := range unchecked {
		// The node waits for the canary only if some node has a Ready check. Otherwise no node can
		// be the canary, and the nodes are updated in the usual batches.
		turn.Inconclusive = anyChecked
		hosts = append(hosts, items[turn.Step].Step.Host)
	}
	if len(hosts) > 0 {
		slices.Sort(hosts)
		risks = append(risks, model.Problem{Code: "readiness-not-checked", Host: model.Cluster, Summary: fmt.Sprintf("the rolling update does not wait for %s to be Ready: each is not Ready now, or its pod network is being replaced", model.SomeHosts(slices.Compact(hosts))),
			Hint: "check these nodes after the apply: kubectl get nodes"})
	}
	return risks
}

// expectsReady reports whether the node of a rolling update must be Ready afterwards.
func (u updates) expectsReady(turn Turn, items map[model.StepID]*model.Item) bool {
	step := items[turn.Step].Step
	node, _ := u.Observed.Cluster.Node(step.Host)
	switch {
	case model.HasOwnCNI(u.Observed.Facts(step.Host)): // this apply removes kinstall's CNI configuration
		return false
	case step.Resource.ID() != layout.UnitID(layout.KubeletUnit):
		return staysReady(u.View, step.Host)
	case node.Ready:
		return true
	}
	// The node is not Ready, but an interrupted apply may be the cause: it wrote a kubelet file
	// that never passed a health check. In that case the node must become Ready, unless it only
	// lacks its network plugin.
	resumed := slices.ContainsFunc(turn.Parts, func(part model.StepID) bool { return items[part].Change.Action == resource.NoOp })
	return resumed && node.Exists && !strings.Contains(node.Message, "NetworkPluginNotReady")
}

// readyPeers returns health checks for the other control-plane nodes that are Ready and will stay
// Ready.
func (u updates) readyPeers(host string) []resource.Gate {
	var gates []resource.Gate
	for _, other := range model.ByName(u.Plan.Inventory.With(inventory.RoleMaster)) {
		if facts, _ := u.Observed.Learnt(other.Name); other.Name != host && staysReady(u.View, other.Name) && !model.HasOwnCNI(facts) {
			gates = append(gates, component.NodeReadyGate(other.Name))
		}
	}
	return gates
}

// staysReady reports whether a node is Ready and its kubelet is not known to be stopped.
// The API shows a node as Ready for almost a minute after its kubelet has stopped.
func staysReady(v model.View, host string) bool {
	node, _ := v.Observed.Cluster.Node(host)
	unit, err := v.Observed.Facts(host).Unit(layout.KubeletUnit)
	return node.Ready && (err != nil || unit.Running())
}
