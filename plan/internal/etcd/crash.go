package etcd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// damagedData matches etcd crash messages that point to its database or write-ahead log.
var damagedData = regexp.MustCompile(`(?i)tocommit|raft log|bbolt|freepages|freelist|page\b|invalid database|checksum|crc mismatch|wal(?:pb)?:|` +
	`snapshot file|snap\.db|recover v3 backend|corrupt|data inconsistency|already been bootstrapped`)

// blockedAccess matches failures of the host. They mention the same files, although the data is intact.
var blockedAccess = regexp.MustCompile(`(?i)no space left|quota exceeded|permission denied|not permitted|read-only file system|cannot allocate memory|too many open files|already locked`)

// CrashHint returns advice for an etcd member that crashed with the given log. If the other
// members have a quorum, the advice is to replace the member. Otherwise the advice is to restore
// etcd. It returns "" if the log shows no crash, or shows a cause other than damaged data, such as
// a bad flag.
func (g Guard) CrashHint(host, log string) string {
	inv, facts := g.Plan.Inventory, g.Observed.Facts(host)
	line := fact.CrashLine(log)
	if line == "" || blockedAccess.MatchString(line) || !hasHeldData(facts) || LacksLog(inv, facts) {
		return ""
	}
	if problems := NeedsRestore(g.View); problems != nil {
		return problems[0].Hint
	}
	condition := "the member's data is damaged or was rolled back. "
	if !damagedData.MatchString(line) {
		if unit, _ := facts.Unit(layout.EtcdService); fact.Hint(log) != "" || unit.Running() && unit.Trouble() == "" {
			return "" // the member was healthy before this apply, so the change caused the crash
		}
		condition = "`journalctl -u etcd` has the full log. The following helps if the member's data is damaged. "
	}
	if !g.quorumWithout(host) {
		return condition + "There is no quorum to copy the data from, so " + g.noQuorumHint([]string{host})
	}
	return condition + fmt.Sprintf("The other members have a quorum, so replace this member: run `systemctl stop etcd && mv -T %[1]s %[1]s.damaged-$(date +%%s)` on %s, then `kinstall apply %s`",
		model.ShellWord(layout.MemberDirectory(inv)), host, model.ShellWord(inv.Path))
}

// quorumWithout reports whether etcd has a quorum without the given host. It counts only the voting
// members that are healthy and have their data.
func (g Guard) quorumWithout(host string) bool {
	found, err := g.Observed.Cluster.EtcdMembers()
	if err != nil || !found.Quorum {
		return false
	}
	voters, healthy := 0, 0
	for _, m := range found.Members {
		if m.Learner {
			continue
		}
		facts, _ := g.Observed.Learnt(m.Name)
		if voters++; m.Healthy && m.Name != host && !LacksLog(g.Plan.Inventory, facts) {
			healthy++
		}
	}
	return 2*healthy > voters
}

// noQuorumHint returns advice on how to recover etcd when there is no quorum, so that the broken
// members can't be replaced. The advice prefers the data of an intact member to a snapshot, because
// that data is newer.
func (g Guard) noQuorumHint(broken []string) string {
	inv := g.Plan.Inventory
	members := inv.With(inventory.RoleEtcd)
	var intact []string
	for _, h := range members {
		facts, _ := g.Observed.Learnt(h.Name) // an unreachable host may have its data
		if unit, _ := facts.Unit(layout.EtcdService); !slices.Contains(broken, h.Name) && !LacksLog(inv, facts) && (!damagedData.MatchString(fact.CrashLine(unit.Log)) || blockedAccess.MatchString(unit.Log)) {
			intact = append(intact, h.Name)
		}
	}
	restore := g.restoreHint(g.newestSnapshot())
	switch {
	case len(intact) == 0:
		return restore
	case 2*len(intact) > len(members):
		return fmt.Sprintf("start etcd on %s, and plan again. If their data is lost too, %s", model.Enumerate(intact), restore)
	}
	return fmt.Sprintf("recover from a remaining member with `kinstall restore %s -from %s`. If its data is lost too, %s", model.ShellWord(inv.Path), strings.Join(intact, ","), restore)
}
