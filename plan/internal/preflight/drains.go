package preflight

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// maxBarePods is the maximum number of pods that a message lists.
const maxBarePods = 5

// CheckDrains reports pods that a drain would delete permanently, because no controller recreates
// them. The plan drains a node if the inventory sets its state to drained, or if its kubelet gets a
// minor upgrade.
func CheckDrains(p *model.Index, observed model.Observed) []model.Problem {
	var problems []model.Problem
	for _, node := range drained(p, observed) {
		found, _ := observed.Cluster.Node(node.Name)
		problems = append(problems, BarePods(node.Name, found.Pods)...)
	}
	return problems
}

// The function drained returns the nodes that the plan drains.
func drained(p *model.Index, observed model.Observed) []resource.Node {
	var nodes []resource.Node
	for i := range p.Steps {
		node, ok := p.Steps[i].Resource.(resource.Node)
		if !ok {
			continue
		}
		if found, _ := observed.Cluster.Node(node.Name); node.Schedule == resource.Drained && !found.Drained() || p.DrainsForUpgrade(observed, node.Name) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// DrainRisks warns about pods that can't be evicted now because of a PodDisruptionBudget.
func DrainRisks(v model.View) (risks []model.Problem) {
	check := func(name string, returns bool) {
		found, _ := v.Observed.Cluster.Node(name)
		risks = append(risks, BudgetRisks(v.Plan.Inventory, name, found.Pods, returns)...)
	}
	for _, node := range drained(v.Plan, v.Observed) {
		check(node.Name, node.Schedule != resource.Drained)
	}
	for _, l := range v.Leaving {
		if !l.Forgotten {
			check(l.Name, false)
		}
	}
	return risks
}

// BudgetRisks reports the pods whose disruption budget stops, or may stop, a run at the drain of a node.
// If the node returns to service with the same pod network, a failing pod can stay on it.
func BudgetRisks(inv *inventory.Inventory, node string, pods []fact.NodePod, returns bool) (risks []model.Problem) {
	for _, pod := range pods {
		if pod.Budget == "" {
			continue
		}
		risk, limit := model.Problem{Code: "drain-budget", Host: node, Hint: "see docs/guides/maintenance.md"}, inv.Rollout.DrainTimeout
		switch pod.Refusal { // a text plan omits the hints of warnings, so the summary has the remedy
		case fact.BudgetTooStrict:
			risk.Summary = fmt.Sprintf("the disruption budget %s forbids evicting %s: the run stops at this node; add a replica or relax the budget", pod.Budget, pod)
		case fact.BudgetsOverlap:
			risk.Summary = fmt.Sprintf("several disruption budgets (%s) select %s, so it can't be evicted: the run stops at this node; delete all but one", pod.Budget, pod)
		case fact.BudgetUsedUp:
			risk.Summary = fmt.Sprintf("the disruption budget %s may block the eviction of %s: the drain waits up to %s for its pods to become ready or to finish", pod.Budget, pod, limit)
		case fact.BudgetManaged:
			risk.Summary = fmt.Sprintf("the disruption budget %s may block the eviction of %s: the drain waits up to %s for its operator to react to the cordon", pod.Budget, pod, limit)
		}
		if pod.Failing && returns && !strings.Contains(pod.Budget, ",") { // several budgets block any drain
			risk.Summary = fmt.Sprintf("the disruption budget %s forbids evicting the failing pod %s, so it stays on the node", pod.Budget, pod)
		}
		risks = append(risks, risk)
	}
	return risks
}

// BarePods reports the pods without a controller on a node that will be drained.
func BarePods(node string, pods []fact.NodePod) []model.Problem {
	var bare, commands []string
	for _, pod := range pods {
		if pod.Bare {
			bare = append(bare, pod.String())
			commands = append(commands, fmt.Sprintf("kubectl delete pod -n %s %s", pod.Namespace, pod.Name))
		}
	}
	if len(bare) == 0 {
		return nil
	}
	more := ""
	if len(bare) > maxBarePods {
		more = fmt.Sprintf(" and %d more", len(bare)-maxBarePods)
		bare, commands = bare[:maxBarePods], commands[:maxBarePods]
	}
	return []model.Problem{{
		Code: "drain-bare-pods", Host: node,
		Summary: fmt.Sprintf("can't be drained: no controller would recreate these pods on another node: %s%s", strings.Join(bare, ", "), more),
		Hint:    "run them from a Deployment, StatefulSet or Job. Or delete them; nothing recreates them, and their emptyDir data is lost:\n" + strings.Join(commands, "\n"),
	}}
}
