package etcd

import (
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
)

// backupQuery names the query that finds the newest snapshot on an etcd host.
const backupQuery = "backups"

// newestBackup prints the name and size of the newest snapshot in a directory. Snapshot names sort
// by time.
const newestBackup = `cd -- "$1" || exit
newest=
for name in etcd-[0-9]*Z-r[0-9]*.db; do newest=$name; done
stat -c '%n %s' -- "$newest"
`

// BackupQueries returns the queries for an etcd host's newest snapshot and for the result of its
// last backup.
func BackupQueries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	if !component.OnBackedUp(inv, h) {
		return nil
	}
	return []fact.Query{
		{Kind: fact.KindCondition, Name: backupQuery, Script: newestBackup, Args: []string{inv.Backup.Directory}},
		{Kind: fact.KindUnit, Name: layout.BackupService},
	}
}

// Backup is a snapshot that is stored on an etcd member.
type Backup struct {
	Taken time.Time
	Size  int64 // in bytes
}

// NewestBackup returns the newest snapshot in the facts of an etcd host, or false if the host has
// no snapshot.
func NewestBackup(member fact.Set) (Backup, bool) {
	lines, _ := member.Condition(backupQuery)
	name, bytes, _ := strings.Cut(strings.Join(lines, ""), " ")
	taken, _, _ := strings.Cut(strings.TrimPrefix(name, "etcd-"), "-r")
	when, err := time.Parse("20060102T150405Z", taken)
	size, badSize := strconv.ParseInt(bytes, 10, 64)
	return Backup{when, size}, err == nil && badSize == nil && size >= 0
}

// BackupTrouble returns why the last snapshot on an etcd host could not be taken or copied off the
// host. It returns "" if the last backup succeeded.
func BackupTrouble(member fact.Set) string {
	unit, _ := member.Unit(layout.BackupService)
	return unit.Trouble()
}

// MemberSince returns when a host became an etcd member, or the zero time if that is unknown. It
// uses the modification time of etcd's bootstrap file, which is written before etcd first starts
// and never changes.
func MemberSince(host fact.Set) time.Time {
	found, _ := host.File(layout.BootstrapFile)
	return found.MTime
}
