package pipeline

import (
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
)

type existingKeys map[string]bool

func (k existingKeys) Exists(name string) bool { return k[name] }

func TestOnlyNewClustersGetNewDefaults(t *testing.T) {
	inv := &inventory.Inventory{Cluster: inventory.Cluster{Version: "1.37.3"}, Hosts: []inventory.Host{{Name: "a", Roles: []string{inventory.RoleMaster}}}}
	for _, tt := range []struct {
		name, lock string
		keys       existingKeys
		want       bool
	}{
		{"never applied", "", nil, true},
		{"the user's own CA", "", existingKeys{plan.AuthorityKubernetes: true}, true},
		{"lost lock file", "", existingKeys{plan.AuthorityServiceAccount: true}, false},
		{"lost pki directory", "subnets = {}", nil, false},
	} {
		if got := isNewCluster(inv, []byte(tt.lock), tt.keys); got != tt.want {
			t.Errorf("%s: new = %t", tt.name, got)
		}
	}
}
