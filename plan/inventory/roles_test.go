package inventory

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const rolesInventory = `cluster "c" {
  version = "1.36.3"
}
load_balancer "haproxy" {
  hosts = ["b"]
  listen "metrics" {
    port  = 9100
    roles = [ROLE]
  }
}
step "tools" {
  roles    = [ROLE, "etcd"]
  packages = ["jq"]
}
host "a" {
  address = "10.1.0.1"
  roles   = [ROLE, "etcd"]
}
host "b" {
  address = "10.1.0.2"
  roles   = ["worker"]
}
`

// Both spellings of the role give the same Inventory. Plans and the files on hosts are computed
// from the Inventory, so they are equal too.
func TestControlPlaneRoleEqualsMaster(t *testing.T) {
	want := mustLoad(t, strings.ReplaceAll(rolesInventory, "ROLE", `"master"`))
	for _, roles := range []string{`"control-plane"`, `"control-plane", "master"`} {
		got := mustLoad(t, strings.ReplaceAll(rolesInventory, "ROLE", roles))
		if diff := cmp.Diff(want, got, comparers()); diff != "" {
			t.Errorf("inventory with %s (-want +got):\n%s", roles, diff)
		}
		if diff := cmp.Diff(Fingerprints(want, nil), Fingerprints(got, nil)); diff != "" {
			t.Errorf("fingerprints with %s (-want +got):\n%s", roles, diff)
		}
	}
}
