package plan

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// damagedData matches etcd crash messages that point to its database or write-ahead log.
var damagedData = regexp.MustCompile(`(?i)tocommit|raft log|bbolt|freepages|freelist|page\b|invalid database|checksum|crc mismatch|wal(?:pb)?:|` +
	`snapshot file|snap\.db|recover v3 backend|corrupt|data inconsistency|already been bootstrapped`)

// EtcdCrashHint returns advice for an etcd member that crashes with this log. The advice is to
// replace the member if the other members have a quorum, and otherwise to restore etcd. It returns
// "" if the log has no crash line or points to another cause, such as a bad flag.
func (d *Delta) EtcdCrashHint(host, log string) string {
	inv, facts := d.Plan.Inventory, d.Observed.Facts(host)
	line := fact.CrashLine(log)
	if line == "" || d.Plan.restores != nil || !hasHeldData(facts) || lacksLog(inv, facts) {
		return ""
	}
	condition := "the member's data is damaged or was rolled back. "
	if !damagedData.MatchString(line) {
		if unit, _ := facts.Unit(layout.EtcdService); fact.Hint(log) != "" || unit.Running() && unit.Trouble() == "" {
			return "" // the member was healthy before this apply, so the change caused the crash
		}
		condition = "`journalctl -u etcd` has the full log. The following helps if the member's data is damaged. "
	}
	if !d.quorumWithout(host) {
		return condition + "There is no quorum to copy the data from, so " + d.noQuorumHint([]string{host})
	}
	return condition + fmt.Sprintf("The other members have a quorum, so replace this member: run `systemctl stop etcd && mv -T %[1]s %[1]s.damaged-$(date +%%s)` on %s, then `kinstall apply %s`",
		quoted(layout.MemberDirectory(inv)), host, quoted(inv.Path))
}

// quorumWithout reports whether a majority of etcd's voting members are healthy and have
// their data, not counting the member on a host.
func (d *Delta) quorumWithout(host string) bool {
	found, err := d.Observed.Cluster.EtcdMembers()
	if err != nil || !found.Quorum {
		return false
	}
	voters, healthy := 0, 0
	for _, m := range found.Members {
		if m.Learner {
			continue
		}
		facts, _ := d.Observed.Learnt(m.Name)
		if voters++; m.Healthy && m.Name != host && !lacksLog(d.Plan.Inventory, facts) {
			healthy++
		}
	}
	return 2*healthy > voters
}

// noQuorumHint says how to recover when the broken members can't be replaced. It prefers the data
// of the remaining members, which is newer than any snapshot.
func (d *Delta) noQuorumHint(broken []string) string {
	inv := d.Plan.Inventory
	members := inv.With(inventory.RoleEtcd)
	var intact []string
	for _, h := range members {
		facts, _ := d.Observed.Learnt(h.Name) // an unreachable host may have its data
		if unit, _ := facts.Unit(layout.EtcdService); !slices.Contains(broken, h.Name) && !lacksLog(inv, facts) && !damagedData.MatchString(fact.CrashLine(unit.Log)) {
			intact = append(intact, h.Name)
		}
	}
	restore := d.restoreHint(d.newestSnapshot())
	switch {
	case len(intact) == 0:
		return restore
	case 2*len(intact) > len(members):
		return fmt.Sprintf("start etcd on %s, and plan again. If their data is lost too, %s", model.Enumerate(intact), restore)
	}
	return fmt.Sprintf("recover from a remaining member with `kinstall restore %s -from %s`. If its data is lost too, %s", quoted(inv.Path), intact[0], restore)
}
