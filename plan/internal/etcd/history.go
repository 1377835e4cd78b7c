package etcd

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// kinstall detects lost etcd data by comparing the database with the hosts' snapshots. Comparing
// the cluster ID and the revision is not enough: a cluster that starts again without data gets the
// same ID, and later reaches the same revision.
//
// For each snapshot, backup.sh therefore increments a counter in etcd. It also writes the counter
// to the file .history, next to the snapshots. If the counter in etcd is lower than the counter in
// the file, the database was emptied or rolled back.
//
// The file .earlier-history lists the snapshots from before an intended rollback, such as a
// restore. These snapshots are neither compared with the database nor deleted.
const (
	CounterPrefix = "/kinstall/snapshots/" // followed by a member ID in decimal
	HistoryQuery  = "etcd-history"
)

// historyScript prints "snapshot NAME" for the snapshot with the highest revision, ignoring the
// snapshots in .earlier-history. It then prints "counter CLUSTER MEMBER COUNT" from .history.
// backup.sh writes the counter first and the snapshot second, and this script reads them in the
// opposite order.
const historyScript = `cd -- "$1" || exit
printf '%s\n' etcd-[0-9]*Z-r[0-9]*.db | grep -v -F '*' |
	if [ -s .earlier-history ]; then grep -v -x -F -f .earlier-history; else cat; fi |
	sort -t r -k 2n | sed -n '$s/^/snapshot /p'
sed 's/^/counter /' .history
`

// snapshotName matches the file names that backup.sh creates, and captures the revision.
var snapshotName = regexp.MustCompile(`^etcd-\d{8}T\d{6}Z-r(\d{1,18})(?:-before-[\w.+-]+)?\.db$`)

// hostHistory describes the newest etcd snapshot on one host.
type hostHistory struct {
	host     string
	snapshot string // file name
	revision int64
	// The cluster ID, the member ID and the snapshot counter come from the file .history. The
	// counter is 0 if the file is missing. Earlier versions of kinstall did not write that file.
	cluster, member uint64
	count           int64
}

// newestSnapshots describes the newest snapshot of each etcd host. Hosts without a snapshot
// are left out.
func newestSnapshots(inv *inventory.Inventory, observed model.Observed) []hostHistory {
	var all []hostHistory
	for _, host := range inv.With(inventory.RoleEtcd) {
		facts, _ := observed.Learnt(host.Name)
		lines, _ := facts.Condition(HistoryQuery)
		h := hostHistory{host: host.Name}
		for _, line := range lines {
			switch kind, value, _ := strings.Cut(line, " "); kind {
			case "snapshot":
				if match := snapshotName.FindStringSubmatch(value); match != nil {
					h.snapshot = value
					h.revision, _ = strconv.ParseInt(match[1], 10, 64) // the pattern limits its length
				}
			case "counter":
				_, _ = fmt.Sscan(value, &h.cluster, &h.member, &h.count) // count stays 0 if the file is damaged
			}
		}
		if h.snapshot != "" {
			all = append(all, h)
		}
	}
	return all
}

// HistoryQueries returns the query that reads the snapshot counters from etcd. It returns nil if no
// host has a counter to compare them with.
func HistoryQueries(inv *inventory.Inventory, observed model.Observed) []fact.Query {
	for _, h := range newestSnapshots(inv, observed) {
		if h.count > 0 {
			return []fact.Query{{Kind: fact.KindEtcd, Name: CounterPrefix}}
		}
	}
	return nil
}

// divergence returns the evidence that etcd's database has lost data since the host's
// newest snapshot, or "" if there is no such evidence. The second result is false if etcd's answers
// are not enough to decide.
func (h hostHistory) divergence(cluster fact.Set) (why string, checked bool) {
	found, err := cluster.EtcdMembers()
	switch {
	case err != nil || !found.Quorum: // a member without a leader may lag
		return "", false
	case h.count > 0 && found.ClusterID != h.cluster:
		return fmt.Sprintf("it has the cluster ID %x, the snapshot has %x", found.ClusterID, h.cluster), true
	case found.Revision < h.revision:
		return fmt.Sprintf("it is at revision %d, the snapshot at %d", found.Revision, h.revision), true
	case h.count == 0:
		return "", true
	}
	counters, err := cluster.Etcd(CounterPrefix)
	if err != nil {
		return "", false
	}
	if count, _ := strconv.ParseInt(counters.Keys[fmt.Sprint(CounterPrefix, h.member)], 10, 64); count < h.count {
		return "it was emptied or rolled back after the snapshot was taken", true
	}
	return "", true
}

// CheckHistory reports a problem if etcd's database has lost data that the hosts' snapshots
// contain.
//
// The parameter "cluster" holds etcd's answers. They must be newer than the hosts' facts, or a
// snapshot that was taken in between would look like lost data. The second result is false if an
// answer is missing.
func (g Guard) CheckHistory(cluster fact.Set) (problems []model.Problem, checked bool) {
	inv := g.Plan.Inventory
	var newest hostHistory
	var cause string
	var hosts []string
	checked = true
	for _, h := range newestSnapshots(inv, g.Observed) {
		if g.addsEtcdHost(h.host) {
			continue // prepareStart handles the old snapshots of a host that joins etcd
		}
		why, ok := h.divergence(cluster)
		checked = checked && ok
		if why == "" {
			continue
		}
		if hosts = append(hosts, h.host); h.revision >= newest.revision {
			newest, cause = h, why
		}
	}
	if len(hosts) == 0 {
		return nil, checked
	}
	hint := g.restoreHint(newest.host, newest.snapshot) + ". To keep the current database instead, " + acceptHint(inv, hosts)
	var members []string
	for _, h := range inv.With(inventory.RoleEtcd) {
		members = append(members, h.Name)
	}
	if back := g.moveBackHints(members); back != "" {
		hint = back + ". Otherwise " + hint
	}
	if found, err := cluster.EtcdMembers(); err == nil && len(earlierCluster(memberHostsIn(g.View, found), found)) > 0 {
		hint = "restore nothing yet: most members have other data than the one that answered. First fix the problem etcd-earlier-cluster"
	}
	return []model.Problem{{Code: "etcd-data-lost", Host: model.Cluster, Summary: fmt.Sprintf("etcd's database has lost data that the snapshot %s on %s has: %s", newest.snapshot, newest.host, cause), Hint: hint}}, true
}

// HistoryUnchecked reports whether the hosts have snapshots that the plan could not compare
// with etcd's database.
func (g Guard) HistoryUnchecked() bool {
	_, checked := g.CheckHistory(g.Observed.Cluster)
	return !checked
}

// acceptCommand is the format of a shell command that lists all of a host's snapshots in the file
// .earlier-history. kinstall then no longer compares them with etcd's database. The format's
// argument is the quoted backup directory.
const acceptCommand = "cd %[1]s && ls etcd-*.db >.earlier-history"

func acceptHint(inv *inventory.Inventory, hosts []string) string {
	return fmt.Sprintf("run `"+acceptCommand+"` on %s", model.ShellWord(inv.Backup.Directory), model.Enumerate(hosts))
}

// acceptScript returns a script that runs acceptCommand if the host has any snapshots. The script
// also clears the failed state of the backup service, because that service fails while the
// snapshots don't match etcd's database.
func acceptScript(inv *inventory.Inventory) string {
	return fmt.Sprintf("if ls %[1]s/etcd-*.db >/dev/null 2>&1; then\n\t("+acceptCommand+" && sync -d .earlier-history .)\n\tsystemctl reset-failed %[2]s 2>/dev/null || true\nfi\n",
		model.ShellWord(inv.Backup.Directory), layout.BackupService)
}

// newestSnapshot returns the host and file name of the best snapshot to restore. Both are "" if no
// reachable host has a snapshot.
func (g Guard) newestSnapshot() (host, name string) {
	var revision int64
	for _, h := range newestSnapshots(g.Plan.Inventory, g.Observed) {
		if h.revision >= revision {
			host, name, revision = h.host, h.snapshot, h.revision
		}
	}
	if name != "" {
		return host, name
	}
	for _, h := range g.Plan.Inventory.With(inventory.RoleEtcd) { // fall back to the snapshots that are listed in .earlier-history
		facts, _ := g.Observed.Learnt(h.Name)
		lines, _ := facts.Condition(backupQuery)
		if found, _, _ := strings.Cut(strings.Join(lines, ""), " "); snapshotName.MatchString(found) && found > name {
			host, name = h.Name, found
		}
	}
	return host, name
}

// restoreHint returns advice with the commands that fetch and restore the named snapshot from a
// host. If no snapshot was found, host is "", and the advice is to restore any backup.
func (g Guard) restoreHint(host, name string) string {
	inv := g.Plan.Inventory
	h, ok := inv.Host(host)
	if !ok {
		return fmt.Sprintf("restore a backup with `kinstall restore %s BACKUP` (no snapshot was found on the members)", model.ShellWord(inv.Path))
	}
	login := h.SSH.Address
	if login == "" {
		login = h.Address.String()
	}
	if h.SSH.User != "" {
		login = h.SSH.User + "@" + login
	}
	if h.SSH.Port != 0 && h.SSH.Port != 22 {
		login = fmt.Sprintf("-p %d %s", h.SSH.Port, login)
	}
	if h.SSH.Become {
		login += " sudo"
	}
	return fmt.Sprintf("restore the newest snapshot, which is on %s: `ssh %s cat %s >%s`, then `kinstall restore %s %[4]s`",
		host, login, model.ShellWord(model.ShellWord(path.Join(inv.Backup.Directory, name))), name, model.ShellWord(inv.Path)) // the path is quoted twice: for the local shell and for the remote shell
}

// RevisionBump is a safety margin for a restore. The restored etcd starts at least this many
// revisions above any revision that clients may have seen. Without the margin, clients could see
// the same revision twice with different content. The value comes from etcd's documentation, and is
// more than a week of writes at 1500 writes a second.
const RevisionBump = 1_000_000_000

// AbandonSnapshots makes the item of an etcd unit list its host's snapshots in .earlier-history
// before etcd starts. Later plans then don't report that etcd is older than these snapshots.
func AbandonSnapshots(v model.View, item model.Item) {
	if slices.ContainsFunc(newestSnapshots(v.Plan.Inventory, v.Observed), func(h hostHistory) bool { return h.host == item.Step.Host }) {
		item.Change.Fields = append(item.Change.Fields, resource.Field{Name: "snapshots", After: "kept as an earlier history"})
	}
	unit, _ := item.Step.Resource.(resource.Unit)
	unit.BeforeStart = acceptScript(v.Plan.Inventory)
	item.Step.Resource = unit
}
