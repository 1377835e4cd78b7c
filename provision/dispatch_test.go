package provision

import (
	"fmt"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// At most stepsPerHost steps run concurrently on one host, and at most -parallelism steps run on
// all hosts together.
func TestSlots(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ parallelism, onOne, onThree int }{{1, 1, 1}, {7, stepsPerHost, 7}, {100, stepsPerHost, 3 * stepsPerHost}} {
		f := newFleet(t, fleet.Options{Parallelism: c.parallelism}, "shaolin", "wudang", "emei")
		for name := range f.hosts {
			for i := range 2 * stepsPerHost {
				f.step(name, named(fmt.Sprintf("%s-%d", name, i)))
			}
		}
		gate := resource.Gate{Check: resource.Check{Kind: resource.CheckEndpoint}}
		f.step(plan.Cluster, gate)
		e := f.executor()
		e.connect(f.everything(t))
		r := newRun(t.Context(), e)
		taken := map[string]int{}
		for _, n := range r.nodes {
			if n.item().Step.Host == "shaolin" && r.reserveSlot(n) {
				taken["shaolin"]++
			}
		}
		if taken["shaolin"] != c.onOne {
			t.Errorf("parallelism %d: %d slots on one host, not %d", c.parallelism, taken["shaolin"], c.onOne)
		}
		all := taken["shaolin"]
		for _, n := range r.nodes {
			if host := n.item().Step.Host; host == plan.Cluster {
				if !r.reserveSlot(n) {
					t.Errorf("parallelism %d: no place for a gate", c.parallelism)
				}
			} else if !n.slot && r.reserveSlot(n) {
				all++
			}
		}
		if all != c.onThree {
			t.Errorf("parallelism %d: %d slots on three hosts, not %d", c.parallelism, all, c.onThree)
		}
		for _, n := range r.nodes {
			r.releaseSlot(n)
			r.releaseSlot(n)
		}
		if r.total != 0 || r.busy["shaolin"] != 0 {
			t.Errorf("parallelism %d: %d slots are left taken", c.parallelism, r.total)
		}
	}
}
