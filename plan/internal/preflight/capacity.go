package preflight

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// The kernel reports less memory than a machine has: 1,700 MiB stands for 2 GiB.
const (
	leastControlPlaneMiB   = 768 // with less, the API server and etcd don't fit
	advisedControlPlaneMiB = 1700
	advisedWorkerMiB       = 850
)

// checkMemory refuses a new control-plane node on which the components can't start.
func checkMemory(_ *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	facts := o.Facts.Host
	if mib := facts.MemoryBytes >> 20; len(facts.State.Resources) == 0 && host.Has(inventory.RoleMaster) && mib > 0 && mib < leastControlPlaneMiB {
		return []model.Problem{{Code: "too-little-memory", Host: host.Name, Summary: fmt.Sprintf("has %d MiB of memory, which is too little for a control-plane node", mib), Hint: "use a machine with 2 GiB or more"}}
	}
	return nil
}

// capacityRisks warns about a new node that would run, but fail under load.
func capacityRisks(host inventory.Host, o model.Observation) []model.Problem {
	facts := o.Facts.Host
	mib := facts.MemoryBytes >> 20
	risk := func(summary, hint string) []model.Problem {
		return []model.Problem{{Code: "small-machine", Host: host.Name, Summary: summary, Hint: hint}}
	}
	switch {
	case len(facts.State.Resources) > 0 || mib == 0 || checkMemory(nil, host, o) != nil:
	case host.Has(inventory.RoleMaster) && mib < advisedControlPlaneMiB:
		return risk(fmt.Sprintf("has %d MiB of memory; under load, its API server may run out of memory", mib), "give a control-plane node 2 CPUs and 2 GiB or more")
	case host.Has(inventory.RoleMaster) && facts.CPUs == 1:
		return risk("has 1 CPU; under load, its control plane may time out", "give a control-plane node 2 CPUs and 2 GiB or more")
	case host.IsNode() && mib < advisedWorkerMiB:
		return risk(fmt.Sprintf("has %d MiB of memory, which leaves little for pods", mib), "give a worker 1 GiB or more")
	}
	return nil
}
