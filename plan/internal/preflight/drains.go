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
		if node, ok := p.Steps[i].Resource.(resource.Node); ok && (node.Schedule == resource.Drained || p.DrainsForUpgrade(observed, node.Name)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// DrainRisks warns about pods that can't be evicted now because of a PodDisruptionBudget.
func DrainRisks(p *model.Index, observed model.Observed) []model.Problem {
	var risks []model.Problem
	for _, node := range drained(p, observed) {
		found, _ := observed.Cluster.Node(node.Name)
		for _, pod := range found.Pods {
			if pod.Budget != "" {
				way := "add a replica or relax the budget; see docs/guides/maintenance.md for storage systems"
				if node.Schedule == resource.Drained {
					way = fmt.Sprintf("add a replica or relax the budget first. `kubectl delete pod -n %s %s` ignores the budget, interrupts the workload and loses the pod's emptyDir data", pod.Namespace, pod.Name)
				}
				risks = append(risks, model.Problem{Code: "drain-budget", Host: node.Name, Summary: fmt.Sprintf("the disruption budget %s currently forbids evicting %s: a drain would time out after %s; %s", pod.Budget, pod, p.Inventory.Rollout.DrainTimeout, way)})
			}
		}
	}
	return risks
}

// BudgetRisks reports the pods whose disruption budget would stop a run at the drain of a node.
func BudgetRisks(inv *inventory.Inventory, node string, pods []fact.NodePod) (risks []model.Problem) {
	for _, pod := range pods {
		if pod.Budget != "" {
			risks = append(risks, model.Problem{Code: "drain-budget", Host: node, Summary: fmt.Sprintf("the disruption budget %s currently forbids evicting %s: the drain stops the run after %s", pod.Budget, pod, inv.Rollout.DrainTimeout),
				Hint: "add a replica or relax the budget; see docs/guides/maintenance.md for storage systems"})
		}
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
