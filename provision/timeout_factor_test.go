package provision

import (
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/objects"
	"github.com/kinstall/kinstall/provision/internal/step"
)

func slowFleet(factor int, options fleet.Options) *fleet.Fleet {
	return fleet.New(&inventory.Inventory{Cluster: inventory.Cluster{TimeoutFactor: factor}}, nil, options)
}

func TestTimeoutFactorMultipliesDefaultsButNotFlags(t *testing.T) {
	limits := func(f *fleet.Fleet) [4]time.Duration {
		o := f.Options
		return [4]time.Duration{o.ConfirmTimeout, o.Deadlines.Observe, o.Deadlines.OfStep(resource.KindFile), objects.New(&step.Session{Fleet: f}, nil).Timeout("shop")}
	}
	normal, slow := limits(slowFleet(1, fleet.Options{})), limits(slowFleet(3, fleet.Options{}))
	for i := range normal {
		if normal[i] == 0 || slow[i] != 3*normal[i] {
			t.Errorf("factor 1: %v, factor 3: %v", normal, slow)
		}
	}
	flags := fleet.Options{ConfirmTimeout: time.Second, Deadlines: fleet.Deadlines{Observe: time.Second, Step: time.Second}}
	if got := limits(slowFleet(3, flags)); got != [4]time.Duration{time.Second, time.Second, time.Second, time.Second} {
		t.Errorf("with flags: %v", got)
	}
}

func TestTimeoutFactorReachesScripts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	f.Inventory.Cluster.TimeoutFactor = 3
	m, err := f.Connect(t.Context(), "shaolin")
	if err != nil {
		t.Fatal(err)
	}
	out, err := m.Look(t.Context(), "test", "timeout() { echo \"$*\"; }\nsystemctl status\n")
	if err != nil || !strings.Contains(out, " 900 systemctl status") {
		t.Errorf("%q, %v", out, err)
	}
}
