package plan

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/resource"
)

// The golden files show the changes that dual-stack makes to each pod network that supports it.
func TestDualStackGolden(t *testing.T) {
	for name, network := range dualNetworks() {
		t.Run(name, func(t *testing.T) {
			single, both := load(t, "lab"), load(t, "lab")
			single.Network, both.Network = network, network
			golden(t, filepath.Join("testdata", "dualstack", name+".txt"), difference(compile(t, single), compile(t, dual(both))))
		})
	}
}

// kinstall does not override IPv6 forwarding if the inventory sets it.
func TestDualStackKeepsUserForwardingSetting(t *testing.T) {
	inv := dual(load(t, "lab"))
	inv.Preparation.Sysctls = map[string]string{component.ForwardingV6: "1"}
	p := compile(t, inv)
	i := slices.IndexFunc(p.Steps, func(s Step) bool {
		return s.Host == "huashan" && s.Resource == resource.Sysctl{Key: component.ForwardingV6, Value: "1"}
	})
	if i < 0 || slices.Contains(p.Steps[i].After, NewStepID("huashan", resource.Unit{Name: "kinstall-network.service"}.ID())) {
		t.Errorf("it is not what the inventory says: %v", p.Steps)
	}
}
