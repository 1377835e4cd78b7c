package provision

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// TestTwoAppliesAtOnce repeatedly starts two conflicting applies on the same hosts. Their writes
// must not interleave.
func TestTwoAppliesAtOnce(t *testing.T) {
	needLab(t)
	t.Parallel()
	clusters, rounds := 1, 5
	if allFaults() {
		clusters, rounds = 4, 250 // in most rounds, one apply waits for the other
	}
	var done, overlaps atomic.Int64
	t.Cleanup(func() {
		publish(t, fmt.Sprintf("Two applies were started at the same time %d times. Scripts that overlapped with a script of the other apply: %d.\n", done.Load(), overlaps.Load()))
	})
	for cluster := range clusters {
		t.Run(fmt.Sprint(cluster), func(t *testing.T) {
			t.Parallel()
			f := newUnlockedFleet(t, fleet.Options{}, faultHosts...)
			points := &failpoints{on: f.hosts[faultHosts[0]]}
			for _, h := range f.hosts {
				h.faults = points
			}
			for range rounds {
				f.applyTwice(t, "one\n", "other\n")
				done.Add(1)
			}
			if points.overlaps > 0 {
				t.Errorf("%d scripts began while those of the other apply ran", points.overlaps)
			}
			overlaps.Add(int64(points.overlaps))
		})
	}
}

// applyTwice starts two applies with different file contents at the same time. Afterwards, all
// files must have the content of the same apply.
func (f *testFleet) applyTwice(t *testing.T, texts ...string) {
	t.Helper()
	done := make(chan error, len(texts))
	for _, text := range texts {
		run := &testFleet{hosts: f.hosts, inventory: f.inventory, authorities: f.authorities}
		for _, host := range faultHosts {
			run.step(host, resource.File{Path: f.hosts[host].path("/etc/file"), Content: text, Ownership: byRoot(0o644)})
		}
		go func() {
			run.Fleet = fleet.New(f.inventory, f.authorities, fleet.Options{LockTimeout: time.Minute})
			defer run.Close()
			if _, err := run.Lock(t.Context(), faultHosts, "apply"); err != nil {
				done <- err
				return
			}
			p := run.plan()
			observed, err := run.Observe(t.Context(), p)
			if err == nil {
				delta := p.Diff(observed)
				delta.Problems = nil
				_, err = run.executor().Apply(t.Context(), delta)
			}
			done <- err
		}()
	}
	for range texts {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	var found []string
	for _, host := range faultHosts {
		found = append(found, f.hosts[host].read(t, f.hosts[host].path("/etc/file")))
	}
	if len(slices.Compact(found)) != 1 {
		t.Fatalf("hosts have files of both applies: %q", found)
	}
}
