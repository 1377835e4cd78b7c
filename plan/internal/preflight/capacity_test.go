package preflight

import (
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

func TestCapacity(t *testing.T) {
	for _, tt := range []struct {
		role      string
		cpus      int
		mib       int64
		installed bool
		want      string
	}{
		{inventory.RoleMaster, 2, 1960, false, ""},
		{inventory.RoleMaster, 1, 1960, false, "small-machine"},
		{inventory.RoleMaster, 2, 950, false, "small-machine"},
		{inventory.RoleMaster, 2, 460, false, "too-little-memory"},
		{inventory.RoleMaster, 1, 460, true, ""},
		{inventory.RoleWorker, 1, 950, false, ""},
		{inventory.RoleWorker, 1, 460, false, "small-machine"},
		{inventory.RoleEtcd, 1, 460, false, ""},
	} {
		facts := fact.Host{CPUs: tt.cpus, MemoryBytes: tt.mib << 20}
		if tt.installed {
			facts.State.Resources = map[string]*fact.Record{"unit:kubelet.service": {}}
		}
		host, o := inventory.Host{Roles: []string{tt.role}}, model.Observation{Facts: fact.NewSet(facts)}
		got := ""
		for _, p := range append(checkMemory(nil, host, o), capacityRisks(host, o)...) {
			got += p.Code
		}
		if got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
