package workload

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// ForecastRestarts is like Forecast, for a rolling restart of all workloads at once. The argument
// "when" completes "while its pods restart …".
func ForecastRestarts(r fact.Restarts, when string) (_ []Effect, problems []model.Problem) {
	worst, groups := verdicts{}, newCluster(r.Placement).groups
	worst.addBroken(groups)
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		g := groups[name]
		ready, counts := slices.DeleteFunc(slices.Clone(g.pods), func(p *pod) bool { return !p.Ready }), map[string]int{}
		for _, p := range ready {
			counts[p.Workload]++
		}
		if len(ready) == 0 || !slices.Contains(ready[0].groups(), g) || slices.ContainsFunc(ready, func(p *pod) bool { return counts[p.Workload] > r.Unavailable[p.Workload] }) {
			continue
		}
		worst.add(g, verdict{rank: rankRestart, code: CodeOutage, pod: ready[0], node: ready[0].Node,
			text: fmt.Sprintf("is down while its pods restart %s: %s, and its update strategy stops the old pods first", when, readyOf(g, len(ready), ready[0]))})
		if g.service != nil && g.service.BlocksOwnPods {
			problems = append(problems, deadlock(g, ready[0], "its own new pod"))
		}
	}
	return worst.effects(), problems
}
