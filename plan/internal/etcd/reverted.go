package etcd

import (
	"fmt"
	"maps"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/inventory"
)

// revertedMajority reports a problem if most members, but not all, went back in time. They can
// elect a leader that lacks committed writes. Raft assumes that this never happens, so the other
// members keep their different data, and may still pass their health checks.
func revertedMajority(v model.View) []model.Problem {
	inv := v.Plan.Inventory
	if all := maps.Clone(v.Observed.Elsewhere); len(all) > 0 { // include the members that -limit excludes
		maps.Copy(all, v.Observed.Hosts)
		v.Observed.Hosts = all
	}
	var back, others []string
	for _, h := range inv.With(inventory.RoleEtcd) {
		if facts, ok := v.Observed.Learnt(h.Name); ok && LacksLog(inv, facts) {
			continue
		}
		if reverted.Evidence(v, h.Name) != "" {
			back = append(back, h.Name)
		} else {
			others = append(others, h.Name)
		}
	}
	if len(others) == 0 || len(back) <= len(others) {
		return nil
	}
	return []model.Problem{{Code: reverted.CodeMajority, Host: model.Cluster,
		Summary: fmt.Sprintf("etcd's members may have different data: %s went back in time, and can outvote %s", model.Enumerate(back), model.Enumerate(others)),
		Hint: fmt.Sprintf("do not replace a member. Run `systemctl stop etcd` on %s now, because the others can overwrite the data there. Then copy it to all members with `%s`. "+
			"You may lose the writes since the revert. To keep what the reverted members have now, use `-from %s`. See docs/guides/disaster-recovery.md#most-members-were-reverted",
			model.Enumerate(others), model.RestoreCommand(inv, "-from", strings.Join(others, ",")), strings.Join(back, ","))}}
}
