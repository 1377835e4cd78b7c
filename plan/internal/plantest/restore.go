package plantest

import (
	"encoding/json"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// RestoreBegins gives the etcd members the record that a restore writes before its first step.
func RestoreBegins(observed plan.Observed, restore *plan.Delta) fact.Restore {
	record := ItemsOf(restore)[plan.NewStepID(plan.Cluster, resource.RestoredObjects{}.ID())].Step.Resource.(resource.RestoredObjects).Restore
	content, _ := json.Marshal(record)
	for _, h := range restore.Plan.Inventory.With(inventory.RoleEtcd) {
		observed.Facts(h.Name).Put(fact.Key{Kind: fact.KindFile, Name: fact.RestorePath}, fact.File{Exists: true, Type: "file", HasContent: true, Content: content})
	}
	return record
}
