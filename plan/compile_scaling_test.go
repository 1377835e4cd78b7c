package plan_test

import (
	"os"
	"runtime"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
)

// The memory that Compile allocates per host stays about the same as the cluster grows. Quadratic
// work would fail this test.
func TestCompileGrowsLinearly(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	for _, network := range largeNetworks {
		t.Run(network.name, func(t *testing.T) {
			bytesPerHost := func(workers int) float64 {
				inv := large(t, workers, network.block)
				lock := plan.ProposeLock(inv, inventory.Lock{}, plantest.Digests(inv))
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				if _, diags := plan.Compile(inv, lock, nil, plantest.NoAuthorities{}, nil); diags.HasErrors() {
					t.Fatal(diags)
				}
				runtime.ReadMemStats(&after)
				return float64(after.TotalAlloc-before.TotalAlloc) / float64(workers)
			}
			bytesPerHost(10) // warm up one-time allocations
			few, many := bytesPerHost(200), bytesPerHost(800)
			if many > 1.1*few {
				t.Errorf("%.0f bytes for each of 800 hosts, %.0f for each of 200", many, few)
			}
		})
	}
}
