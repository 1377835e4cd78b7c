package plan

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

const etcdDataQuery = "etcd-data"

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
	queries := []fact.Query{{Kind: fact.KindCondition, Name: etcdDataQuery, Script: etcdDataScript, Args: []string{inv.Etcd.DataDir}}}
	if component.OnBackedUp(inv, h) {
		queries = append(queries, fact.Query{Kind: fact.KindCondition, Name: historyQuery, Script: historyScript, Args: []string{inv.Backup.Directory}})
	}
	return queries
}

// lacksLog reports whether etcd on a host has no write-ahead log. etcd would then treat its next
// start as its first start.
func lacksLog(inv *inventory.Inventory, facts fact.Set) bool {
	lines, _ := facts.Condition(etcdDataQuery)
	return LacksData(inv, facts) || slices.Contains(lines, "no-wal")
}

// hasHeldData reports whether etcd on a host has ever passed its health check. If so, the host has
// had etcd data.
func hasHeldData(facts fact.Set) bool {
	record, _ := facts.Host.State.Record(EtcdUnit)
	return record.Inputs != nil && !record.Unproven
}

// addsEtcdHost reports whether the plan starts a new etcd member on a host whose state file does
// not list etcd yet.
func (d *Delta) addsEtcdHost(host string) bool {
	return model.MemberChange(d.members, membership.StartMember, host) != nil && d.Observed.Facts(host).Host.State.Resources[EtcdUnit] == nil
}

// EtcdDataProblems reports lost etcd data that an apply can't recover.
func (d *Delta) EtcdDataProblems() []Problem {
	if d.Plan.restores != nil {
		return nil
	}
	diverged, _ := d.CheckEtcdHistory(d.Observed.Cluster)
	return append(d.missingEtcdData(), diverged...)
}

// missingEtcdData reports members that have lost their data when there is no quorum to copy the
// data from.
func (d *Delta) missingEtcdData() []Problem {
	inv := d.Plan.Inventory
	var empty, lost, snapshots []string
	members := inv.With(inventory.RoleEtcd)
	for _, h := range members {
		if facts, ok := d.Observed.Learnt(h.Name); ok && lacksLog(inv, facts) {
			empty = append(empty, h.Name)
			if hasHeldData(facts) && !d.quorumWithout(h.Name) {
				lost = append(lost, h.Name)
			}
		}
	}
	for _, h := range histories(inv, d.Observed) {
		snapshots = append(snapshots, h.host)
	}
	// After the operating system is reinstalled, a host's state file no longer shows that the host
	// was an etcd member. Existing snapshots still prove that there was a cluster.
	if _, err := d.Observed.Cluster.EtcdMembers(); err != nil && len(snapshots) > 0 {
		if len(lost) == 0 && len(empty) == len(members) {
			return []Problem{{Host: Cluster, Summary: fmt.Sprintf("no etcd member has data, but there are snapshots of an earlier cluster on %s", model.Enumerate(snapshots)),
				Hint: d.restoreHint(d.newestSnapshot()) + ". To install an empty cluster instead, " + acceptHint(inv, snapshots)}}
		}
		lost = empty
	}
	if len(lost) == 0 {
		return nil
	}
	hint := d.moveBackHints(lost)
	if hint == "" {
		hint = fmt.Sprintf("if the data was moved or its disk is not mounted, bring it back to %s and run `systemctl start etcd`", layout.MemberDirectory(inv))
	}
	return []Problem{{Host: Cluster, Summary: fmt.Sprintf("etcd's data is missing from %s on %s, and there is no quorum to copy it from", layout.MemberDirectory(inv), model.Enumerate(lost)),
		Hint: hint + ". Otherwise " + d.noQuorumHint(lost)}}
}

// moveBackHints returns the commands that move a renamed data directory back on these hosts, or ""
// if none was found.
func (d *Delta) moveBackHints(hosts []string) string {
	inv := d.Plan.Inventory
	member := quoted(layout.MemberDirectory(inv))
	var hints []string
	for _, host := range hosts {
		facts, _ := d.Observed.Learnt(host)
		lines, _ := facts.Condition(etcdDataQuery)
		i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "moved /") })
		if i < 0 {
			continue
		}
		prepare := ""
		switch {
		case !LacksData(inv, facts):
			prepare = fmt.Sprintf("mv -T %[1]s %[1]s.replaced && ", member)
		case !exists(facts, inv.Etcd.DataDir):
			prepare = fmt.Sprintf("mkdir %s && ", quoted(inv.Etcd.DataDir))
		}
		hints = append(hints, fmt.Sprintf("on %s `systemctl stop etcd && %smv -T %s %s && systemctl start --no-block etcd`",
			host, prepare, quoted(strings.TrimPrefix(lines[i], "moved ")), member))
	}
	if len(hints) == 0 {
		return ""
	}
	return "if the data that was moved aside is intact, move it back: " + strings.Join(hints, ", ")
}

// prepareEtcdStart sets the script that runs on a host just before its etcd member starts.
func (d *Delta) prepareEtcdStart(item Item) {
	unit, ok := item.Step.Resource.(resource.Unit)
	if !ok || !item.Change.Changes() {
		return
	}
	inv, host := d.Plan.Inventory, item.Step.Host
	facts := d.Observed.Facts(host)
	// A restore makes etcd older than the existing snapshots on purpose. List those snapshots in
	// the file .earlier-history, so that later plans do not report data loss. Do the same for a
	// host that rejoins etcd with snapshots that don't match the database, because the host may
	// have missed a restore.
	abandons := d.Plan.restores != nil
	for _, h := range histories(inv, d.Observed) {
		if why, _ := h.divergence(d.Observed.Cluster); h.host == host && (abandons || why != "" && d.addsEtcdHost(host)) {
			abandons = true
			item.Change.Fields = append(item.Change.Fields, resource.Field{Name: "snapshots", After: "kept as an earlier history"})
		}
	}
	if abandons {
		unit.BeforeStart = acceptScript(inv)
	}
	if d.Plan.restores == nil && (model.MemberChange(d.members, membership.StartMember, host) != nil || lacksLog(inv, facts) && !hasHeldData(facts)) {
		unit.BeforeStart += "touch " + layout.EtcdPermit + "\n"
	}
	item.Step.Resource = unit
}

// protectEtcdData adds the problems and hints about etcd's data. It also allows new members to
// start without data.
func (d *Delta) protectEtcdData() {
	d.Problems = append(d.EtcdDataProblems(), d.Problems...) // list the problems with etcd's data first, because they cause other problems
	if found, err := d.Observed.Cluster.EtcdMembers(); err == nil && found.Quorum && d.EtcdHistoryUnchecked() {
		d.Risks = append(d.Risks, Problem{Host: Cluster, Summary: "etcd's database could not be compared with its snapshots", Hint: "plan again; `journalctl -u etcd` on the members shows why etcd did not answer a read"})
	}
	for _, item := range d.Items {
		if item.Step.Resource.ID() != EtcdUnit {
			continue
		}
		d.prepareEtcdStart(item)
		if hint := d.EtcdCrashHint(item.Step.Host, strings.Join(item.Change.Log, "\n")); hint != "" {
			item.Change.Hint = hint
		}
	}
}
