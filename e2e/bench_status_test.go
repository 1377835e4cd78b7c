package e2e

import (
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// TestBenchmarkStatus compares the time of status and plan on a healthy cluster with an earlier version's.
func TestBenchmarkStatus(t *testing.T) {
	partOf(t, "bench")
	const commit, rounds = "a828c7ff", 9
	earlier := filepath.Join(buildEarlier(t, commit), "kinstall")
	w := newWorld(t, "bench-status", kubernetes("cluster")...)
	medians := map[string][]float64{}
	for _, binary := range []string{earlier, w.kinstall} {
		w.kinstall = binary
		w.apply(t)
		w.reports(t)
		for _, command := range []string{"status", "plan"} {
			times := make([]time.Duration, rounds)
			for i := range times {
				times[i] = w.mustRun(t, command, w.inventory).elapsed
			}
			slices.Sort(times)
			t.Log(command, times)
			medians[command] = append(medians[command], times[rounds/2].Seconds())
		}
	}
	for command, m := range medians {
		t.Logf("%s: %.2f s, which is %.2f times that of %s", command, m[1], m[1]/m[0], commit)
	}
}
