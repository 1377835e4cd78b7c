package e2e

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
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

// TestBenchmarkStatusWithFaults compares the time of status during a fault with its time on the
// healthy cluster.
func TestBenchmarkStatusWithFaults(t *testing.T) {
	partOf(t, "bench")
	const maxRatio, faultAge = 5, 8 * time.Second
	w := newWorld(t, "bench-faults", kubernetes("sick")...)
	w.apply(t)
	s := newSickWorld(t, w, localBalancer, masters, masters)
	var times []time.Duration
	for range 3 {
		r := w.run(t, "status", w.inventory)
		if r.code != 0 {
			t.Errorf("status of the healthy cluster: %s", r)
		}
		times = append(times, r.elapsed)
	}
	slices.Sort(times)
	t.Logf("healthy: %v", times)
	for _, c := range []struct{ name, fault, hosts, first, also string }{
		{"isolated member", "isolated-etcd", "emei", "error: emei: its etcd member is down", "it has no leader"},
		{"hanging disk", "hung-disk", "shaolin", "error: shaolin: its etcd member is down: it waits for its disk", "systemctl stop etcd"},
		{"slow disk", "slow-disk", "wudang", "error: wudang: ", "fdatasync"},
		{"slow leader", "slow-disk", "wudang", "(critical|error): wudang: ", "a slow leader slows down all members"},
		{"frozen member", "frozen-etcd", "emei", "error: emei: its etcd member is down", "a signal has stopped"},
		{"dead worker", "silent-machine", "huashan", "error: huashan: can't be reached", "3 of 3 ready"},
		{"frozen worker", "frozen-machine", "huashan", "error: huashan: can't be reached", "3 of 3 ready"},
		{"frozen API server", "frozen-apiserver", "wudang", "error: wudang: its API server is not ready", "2 of 3 ready"},
		{"partition", "one-way-partition", "emei", "error: emei: its etcd member is down", "2 of 3 ready"},
		{"dead first node", "silent-machine", "shaolin", "error: shaolin: can't be reached", "--context wuxia@wudang"},
		{"no quorum", "silent-machine", "shaolin wudang", "critical: etcd has no quorum without shaolin and wudang", "0 of 3 ready"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.awaitNormal(t)
			if c.fault == "slow-disk" {
				s.setLeader(t, c.hosts, c.name == "slow leader")
			}
			s.inject(t, c.fault, strings.Fields(c.hosts)...)
			// The worst time for status: Kubernetes has not noticed the fault, so Services still use the node.
			time.Sleep(faultAge)
			r := w.run(t, "status", w.inventory)
			ratio := r.elapsed.Seconds() / times[1].Seconds()
			findings, _, _ := strings.Cut(r.stdout, "\n\n")
			t.Logf("%.1f s, %.1f times as long as on the healthy cluster:\n%s", r.elapsed.Seconds(), ratio, findings)
			if text := statusOneLine(r); ratio > maxRatio || !regexp.MustCompile("^"+c.first).MatchString(text) || !strings.Contains(text, c.also) {
				t.Errorf("want a ratio of at most %d, %q first, and %q: %s", maxRatio, c.first, c.also, r)
			}
		})
	}
}
