package drain

import (
	"context"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// checkBudgets fails if a budget would refuse an eviction on a node however long the drain waits. The plan
// must have seen that too, because a budget's status lags behind a workload that is being scaled.
func checkBudgets(ctx context.Context, s *step.Session, c *cluster.Client, node string, g cluster.Guard) error {
	blocked := func(facts fact.Set) []fact.NodePod {
		found, _ := facts.Node(node)
		return slices.DeleteFunc(slices.Clone(found.Pods), func(pod fact.NodePod) bool {
			tooStrict := pod.Refusal == fact.BudgetTooStrict && !slices.Contains(g.Broken, pod.String())
			return pod.Budget == "" || !tooStrict && pod.Refusal != fact.BudgetsOverlap || slices.Contains(g.Ignore, pod.String())
		})
	}
	planned := blocked(s.Delta.Observed.Cluster)
	if len(planned) == 0 {
		return nil
	}
	now, _ := c.Observe(ctx, []fact.Query{{Kind: fact.KindNode, Name: node, Pods: true}}) // after an error, the drain finds out
	for _, pod := range blocked(now) {
		if slices.ContainsFunc(planned, func(p fact.NodePod) bool { return p.Namespace == pod.Namespace && p.Budget == pod.Budget }) {
			return &Error{fmt.Errorf("node %s was not drained: the disruption budget %s forbids evicting %s", node, pod.Budget, pod),
				"add a replica, or relax the budget. A pod may have only one budget. Then run the same command again"}
		}
	}
	return nil
}
