package plan

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
)

// CoreDNS has a required anti-affinity rule, which puts its pods on different nodes. kinstall omits
// the rule if it could make a pod unschedulable.
func TestDNSPodsOnDifferentNodes(t *testing.T) {
	for _, tc := range []struct {
		name, inventory string
		edit            func(*inventory.Inventory)
		required        bool
	}{
		{"three control-plane nodes", "lab", func(*inventory.Inventory) {}, true},
		{"one control-plane node", "pools", func(*inventory.Inventory) {}, false},
		{"no spare node", "lab", func(inv *inventory.Inventory) { inv.DNS.Replicas = 3 }, false},
		{"a taint that CoreDNS does not tolerate", "lab", func(inv *inventory.Inventory) {
			inv.Hosts[0].Taints = []inventory.Taint{{Key: "dedicated", Effect: "NoSchedule"}}
		}, false},
	} {
		inv := load(t, tc.inventory)
		tc.edit(inv)
		objects := string(describeFiles(compile(t, inv), Cluster))
		if got := strings.Contains(objects, "requiredDuringScheduling"); got != tc.required {
			t.Errorf("%s: anti-affinity is required: %t, want %t", tc.name, got, tc.required)
		}
	}
}
