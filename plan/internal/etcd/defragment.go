package etcd

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Defragmentation returns the step that defragments etcd and disarms its alarm NOSPACE. It returns
// nil if that would free little space, or if a member is unhealthy.
func Defragmentation(p *model.Index, observed model.Observed) *model.Item {
	found, _ := observed.Cluster.EtcdMembers() // empty if etcd does not answer
	if slices.ContainsFunc(found.Members, func(m fact.EtcdMember) bool { return !m.Healthy || m.Learner }) ||
		!slices.ContainsFunc(found.Members, func(m fact.EtcdMember) bool { return m.Size-m.InUse >= component.DefragmentAt(p.Inventory) }) {
		return nil
	}
	certificate := resource.Certificate{Path: layout.EtcdBackupCert}
	for _, m := range found.Members {
		if facts, reached := observed.Learnt(m.Name); !reached || !p.Has(m.Name, certificate.ID()) || model.PredecessorOf(facts).Runs(layout.EtcdUnit) {
			continue
		}
		// The step brings the script, because an earlier version may have installed the host. The
		// reason has no sizes, because they would invalidate a saved plan.
		command := resource.Command{Name: layout.DefragmentCommand, Script: string(component.DefragmentScript(p.Inventory))}
		reason := fmt.Sprintf("at least %d MiB of a database are unused; each member pauses while it is defragmented", component.DefragmentAt(p.Inventory)>>20)
		if found.Full {
			reason = "etcd accepts no writes (alarm NOSPACE), and " + reason
		}
		return &model.Item{
			Step:   &model.Step{Host: m.Name, Resource: command, Block: model.BlockEtcd, After: model.IDOf(m.Name, certificate)},
			Change: &resource.Change{Action: resource.Update, Reasons: []resource.Reason{{Cause: resource.Drift, Text: reason}}},
		}
	}
	return nil
}
