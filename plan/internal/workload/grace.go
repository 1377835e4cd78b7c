package workload

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// SlowPods warns about the pods that may take longer to terminate than their drain waits.
func SlowPods(p fact.Placement, nodes []Maintenance, drainTimeout time.Duration) []model.Problem {
	drained, slow, longest := map[string]bool{}, map[string]bool{}, drainTimeout
	for _, m := range nodes {
		drained[m.Node] = m.Drain
	}
	for _, pod := range p.Pods {
		if drained[pod.Node] && pod.Role != fact.NodeOnly && pod.Grace > drainTimeout {
			slow[pod.Workload], longest = true, max(longest, pod.Grace)
		}
	}
	if len(slow) == 0 {
		return nil
	}
	return []model.Problem{{Code: "drain-may-time-out", Host: model.Cluster,
		Summary: fmt.Sprintf("a drain may time out: drain_timeout is %s, but the pods of %s have a grace period of up to %s", drainTimeout, model.FirstNames(slices.Sorted(maps.Keys(slow))), longest),
		Hint:    "if these pods need that time, raise drain_timeout in the rollout block"}}
}
