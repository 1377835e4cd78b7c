package plan

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// maxBarePods is the maximum number of pods that a message lists.
const maxBarePods = 5

// checkDrains reports pods that a drain would delete permanently, because no controller recreates
// them. A node is drained because of its state or for a minor upgrade of its kubelet.
func checkDrains(p *index, observed Observed) []Problem {
	var problems []Problem
	for _, node := range drained(p, observed) {
		found, _ := observed.Cluster.Node(node.Name)
		problems = append(problems, barePods(node.Name, found.Pods)...)
	}
	return problems
}

// drained returns the nodes that the plan drains.
func drained(p *index, observed Observed) []resource.Node {
	var nodes []resource.Node
	for i := range p.Steps {
		if node, ok := p.Steps[i].Resource.(resource.Node); ok && (node.Schedule == resource.Drained || p.evacuates(observed, node.Name)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// drainRisks warns about pods whose eviction a disruption budget currently forbids.
func drainRisks(p *index, observed Observed) []Problem {
	var risks []Problem
	for _, node := range drained(p, observed) {
		found, _ := observed.Cluster.Node(node.Name)
		for _, pod := range found.Pods {
			if pod.Budget != "" {
				way := "drain = false in the rollout block changes the kubelet without a drain"
				if node.Schedule == resource.Drained {
					way = fmt.Sprintf("add a replica or relax the budget first. `kubectl delete pod -n %s %s` ignores the budget, interrupts the workload and loses the pod's emptyDir data", pod.Namespace, pod.Name)
				}
				risks = append(risks, Problem{Host: node.Name, Summary: fmt.Sprintf("the disruption budget %s forbids to evict %s now: a drain would wait for %s, and be given up; %s", pod.Budget, pod, p.Inventory.Rollout.DrainTimeout, way)})
			}
		}
	}
	return risks
}

// barePods reports the pods without a controller on a node that will be drained.
func barePods(node string, pods []fact.NodePod) []Problem {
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
	return []Problem{{
		Host:    node,
		Summary: fmt.Sprintf("can't be drained: no controller would make these pods again elsewhere: %s%s", strings.Join(bare, ", "), more),
		Hint:    "run them from a Deployment, StatefulSet or Job. Or delete them; nothing recreates them, and their emptyDir data is lost:\n" + strings.Join(commands, "\n"),
	}}
}
