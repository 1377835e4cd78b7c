package etcd

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// UnfinishedRestore returns the record of a restore that must finish before an apply, or nil. A restore
// that failed before it replaced any data needs no second attempt.
func UnfinishedRestore(v model.View) *fact.Restore {
	var records []fact.Restore
	var ids, earlier []uint64
	for _, h := range v.Plan.Inventory.With(inventory.RoleEtcd) {
		facts, _ := v.Observed.Learnt(h.Name)
		data, _ := facts.EtcdData(layout.LogDirectory(v.Plan.Inventory))
		ids, earlier = append(ids, data.ClusterID), append(earlier, v.Observed.Hosts[h.Name].RevertedClusterID)
		if file, _ := facts.File(fact.RestorePath); file.Exists {
			var r fact.Restore
			if json.Unmarshal(file.Content, &r) != nil {
				r = fact.Restore{Required: true}
			}
			records = append(records, r)
		}
	}
	for _, r := range records {
		if r.Required || slices.Contains(ids, r.ClusterID) {
			return &r
		}
	}
	if slices.ContainsFunc(earlier, func(id uint64) bool { return id != 0 && slices.Contains(ids, id) }) {
		return &fact.Restore{Required: true}
	}
	return nil
}

// NeedsRestore reports a problem if only a restore can give all members the right data.
func NeedsRestore(v model.View) []model.Problem {
	r := UnfinishedRestore(v)
	if r == nil {
		return revertedMajority(v)
	}
	inv := v.Plan.Inventory
	hint := "do not replace a member. Resume the restore with `" + model.RestoreCommand(inv, model.ShellWord(cmp.Or(r.Backup, "BACKUP"))) + "`"
	var restored []string
	for _, h := range inv.With(inventory.RoleEtcd) {
		if data, _ := v.Observed.Facts(h.Name).EtcdData(layout.LogDirectory(inv)); data.Known() && data.ClusterID == r.ClusterID {
			restored = append(restored, h.Name)
		}
	}
	if len(restored) > 0 {
		hint += ". Without that file, run `" + model.RestoreCommand(inv, "-from", strings.Join(restored, ",")) + "`"
	}
	return []model.Problem{{Code: "restore-unfinished", Host: model.Cluster,
		Summary: "a restore by " + cmp.Or(r.By, "an unknown user") + " has not finished: etcd's members may have different data, and removed administrators may have access",
		Hint:    hint + ". See docs/guides/disaster-recovery.md#resume-an-interrupted-restore"}}
}
