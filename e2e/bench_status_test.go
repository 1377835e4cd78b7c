package e2e

import (
	"path/filepath"
	"slices"
	"testing"
)

// TestBenchmarkStatus compares the time of status and plan on a healthy cluster with an earlier version's.
func TestBenchmarkStatus(t *testing.T) {
	partOf(t, "bench")
	const commit, rounds = "a828c7ff", 6
	binary := filepath.Join(buildEarlier(t, commit), "kinstall")
	current := newWorld(t, "bench-status", kubernetes("cluster")...)
	earlier := *current
	earlier.kinstall = binary
	ratios := map[string][]float64{}
	// The versions alternate, because the computer's speed varies. Each finds changes after the other's
	// apply, so both apply once.
	for _, w := range []*world{&earlier, current} {
		w.apply(t)
		w.reports(t)
		for _, command := range slices.Repeat([]string{"status", "plan"}, rounds) {
			before, now := earlier.mustRun(t, command, w.inventory).elapsed, current.mustRun(t, command, w.inventory).elapsed
			ratios[command] = append(ratios[command], now.Seconds()/before.Seconds())
		}
	}
	for command, r := range ratios {
		slices.Sort(r)
		t.Logf("%s takes %.2f times as long as in %s, as the median of %.2f", command, r[len(r)/2], commit, r)
	}
}
