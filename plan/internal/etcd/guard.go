// Package etcd plans the changes of etcd's members, and refuses plans that could lose etcd's data.
package etcd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// Guard protects the data that etcd has now.
type Guard struct {
	model.View
	Changes []membership.Change // the result of MemberChanges
}

// DataQuery names the query that runs etcdDataScript.
const DataQuery = "etcd-data"

// etcdDataScript inspects etcd's data directory ($1). It prints "no-wal" if there is no write-ahead
// log. It then prints "moved PATH" for each renamed copy of the data directory or of its member/
// subdirectory, newest first. It skips the old data that is set aside when a member is replaced or
// restored.
const etcdDataScript = `has_wal() { for file in "$1"/wal/*.wal; do [ -e "$file" ]; return; done; }
has_wal "$1/member" || echo no-wal
data=$1
set --
for copy in "$data"/* "$data"?*/member "$data"?*; do
	case ${copy#"$data"/} in member | member.before-* | member.removed | member.damaged-*) continue ;; esac
	if has_wal "$copy"; then set -- "$@" "$copy"/wal/*.wal; fi
done
[ $# = 0 ] || ls -t -- "$@" | sed 's|/wal/[^/]*$||; s|^|moved |' | uniq
`

// etcdDataQueries returns the queries that inspect an etcd host's data directory and its snapshots.
func etcdDataQueries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	if !h.Has(inventory.RoleEtcd) {
		return nil
	}
	queries := []fact.Query{{Kind: fact.KindCondition, Name: DataQuery, Script: etcdDataScript, Args: []string{inv.Etcd.DataDir}}, {Kind: fact.KindFile, Name: fact.RestorePath, Content: true}}
	if component.OnBackedUp(inv, h) {
		queries = append(queries, fact.Query{Kind: fact.KindCondition, Name: HistoryQuery, Script: historyScript, Args: []string{inv.Backup.Directory}})
	}
	return queries
}

// LacksLog reports whether etcd on a host has no write-ahead log. etcd would then treat its next
// start as its first start.
func LacksLog(inv *inventory.Inventory, facts fact.Set) bool {
	lines, _ := facts.Condition(DataQuery)
	return LacksData(inv, facts) || slices.Contains(lines, "no-wal")
}

// hasHeldData reports whether etcd on a host has ever passed its health check. If so, the host has
// had etcd data.
func hasHeldData(facts fact.Set) bool {
	record, _ := facts.Host.State.Record(layout.EtcdUnit)
	return record.Inputs != nil && !record.Unproven
}

// addsEtcdHost reports whether the plan starts a new etcd member on a host whose state file does
// not list etcd yet.
func (g Guard) addsEtcdHost(host string) bool {
	return model.MemberChange(g.Changes, membership.StartMember, host) != nil && g.Observed.Facts(host).Host.State.Resources[layout.EtcdUnit] == nil
}

// DataProblems reports lost etcd data that an apply can't recover.
func (g Guard) DataProblems() []model.Problem {
	if problems := NeedsRestore(g.View); problems != nil {
		return problems // a member has newer data than the snapshots that the other hints restore
	}
	diverged, _ := g.CheckHistory(g.Observed.Cluster)
	return append(g.missingEtcdData(), diverged...)
}

// missingEtcdData reports members that have lost their data when there is no quorum to copy the
// data from.
func (g Guard) missingEtcdData() []model.Problem {
	inv := g.Plan.Inventory
	var empty, lost, snapshots []string
	members := inv.With(inventory.RoleEtcd)
	for _, h := range members {
		if facts, ok := g.Observed.Learnt(h.Name); ok && LacksLog(inv, facts) {
			empty = append(empty, h.Name)
			if hasHeldData(facts) && !g.quorumWithout(h.Name) {
				lost = append(lost, h.Name)
			}
		}
	}
	for _, h := range newestSnapshots(inv, g.Observed) {
		snapshots = append(snapshots, h.host)
	}
	// After the operating system is reinstalled, a host's state file no longer shows that the host
	// was an etcd member. Existing snapshots still prove that there was a cluster.
	if _, err := g.Observed.Cluster.EtcdMembers(); err != nil && len(snapshots) > 0 {
		if len(lost) == 0 && len(empty) == len(members) {
			return []model.Problem{{Code: "etcd-only-snapshots", Host: model.Cluster, Summary: fmt.Sprintf("no etcd member has data, but there are snapshots of an earlier cluster on %s", model.Enumerate(snapshots)),
				Hint: g.restoreHint(g.newestSnapshot()) + ". To install an empty cluster instead, " + acceptHint(inv, snapshots)}}
		}
		lost = empty
	}
	if len(lost) == 0 {
		return nil
	}
	hint := g.moveBackHints(lost)
	if hint == "" {
		hint = fmt.Sprintf("if the data was moved or its disk is not mounted, bring it back to %s and run `systemctl start etcd`", layout.MemberDirectory(inv))
	}
	return []model.Problem{{Code: "etcd-data-missing", Host: model.Cluster, Summary: fmt.Sprintf("etcd's data is missing from %s on %s, and there is no quorum to copy it from", layout.MemberDirectory(inv), model.Enumerate(lost)),
		Hint: hint + ". Otherwise " + g.noQuorumHint(lost)}}
}

// moveBackHints returns the commands that move a renamed data directory back on these hosts, or ""
// if none was found.
func (g Guard) moveBackHints(hosts []string) string {
	inv := g.Plan.Inventory
	member := model.ShellWord(layout.MemberDirectory(inv))
	var hints []string
	for _, host := range hosts {
		facts, _ := g.Observed.Learnt(host)
		lines, _ := facts.Condition(DataQuery)
		i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "moved /") })
		if i < 0 {
			continue
		}
		prepare := ""
		switch {
		case !LacksData(inv, facts):
			prepare = fmt.Sprintf("mv -T %[1]s %[1]s.replaced && ", member)
		case !model.Exists(facts, inv.Etcd.DataDir):
			prepare = fmt.Sprintf("mkdir %s && ", model.ShellWord(inv.Etcd.DataDir))
		}
		hints = append(hints, fmt.Sprintf("on %s `systemctl stop etcd && %smv -T %s %s && systemctl start --no-block etcd`",
			host, prepare, model.ShellWord(strings.TrimPrefix(lines[i], "moved ")), member))
	}
	if len(hints) == 0 {
		return ""
	}
	return "if the data that was moved aside is intact, move it back: " + strings.Join(hints, ", ")
}

// Protect returns the findings about etcd's data. It adds hints to the items of crashed members,
// and allows new members to start without data.
func (g Guard) Protect(items []model.Item) model.Findings {
	found := model.Findings{Problems: g.DataProblems()}
	if members, err := g.Observed.Cluster.EtcdMembers(); err == nil && members.Quorum && g.HistoryUnchecked() {
		found.Risks = []model.Problem{{Code: "etcd-history-unknown", Host: model.Cluster, Summary: "etcd's database could not be compared with its snapshots", Hint: "plan again; `journalctl -u etcd` on the members shows why etcd did not answer a read"}}
	}
	for _, item := range items {
		if item.Step.Resource.ID() != layout.EtcdUnit {
			continue
		}
		g.prepareStart(item)
		if hint := g.CrashHint(item.Step.Host, strings.Join(item.Change.Log, "\n")); hint != "" {
			item.Change.Hint = hint
		}
	}
	return found
}

// prepareStart sets the script that runs on a host just before its etcd member starts.
func (g Guard) prepareStart(item model.Item) {
	if _, ok := item.Step.Resource.(resource.Unit); !ok || !item.Change.Changes() {
		return
	}
	inv, host := g.Plan.Inventory, item.Step.Host
	for _, h := range newestSnapshots(inv, g.Observed) {
		// A host that rejoins etcd may have snapshots from before a rollback that it missed.
		if why, _ := h.divergence(g.Observed.Cluster); h.host == host && why != "" && g.addsEtcdHost(host) {
			AbandonSnapshots(g.View, item)
		}
	}
	if facts := g.Observed.Facts(host); model.MemberChange(g.Changes, membership.StartMember, host) != nil || LacksLog(inv, facts) && !hasHeldData(facts) {
		unit, _ := item.Step.Resource.(resource.Unit)
		unit.BeforeStart += "touch " + layout.EtcdPermit + "\n"
		item.Step.Resource = unit
	}
}
