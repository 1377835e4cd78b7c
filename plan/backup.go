package plan

import (
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	backupScript  = "/usr/local/lib/kinstall/backup.sh"
	backupService = BackupUnit + ".service"
	backupTimer   = BackupUnit + ".timer"
)

// BackupUnit is the base name of the systemd timer and service that take etcd snapshots.
const BackupUnit = "kinstall-backup"

// onBackedUp reports whether a host is an etcd member that stores snapshots.
func onBackedUp(inv *inventory.Inventory, h inventory.Host) bool {
	return h.Has(inventory.RoleEtcd) && inv.Backup.Enabled
}

// backup adds the timer with which an etcd member takes snapshots while it is the leader. Starting
// the timer takes the first snapshot, so the timer waits until etcd is healthy.
func (c *compiler) backup(h inventory.Host) {
	if !onBackedUp(c.inventory, h) {
		return
	}
	b := c.inventory.Backup
	c.directory(h.Name, b.Directory, 0o700)
	script := c.script(h.Name, backupScript, backupSettings(c.inventory))
	every := map[string]any{"Every": int64(b.Every.Seconds())}
	inputs := []resource.Input{c.unitFile(h.Name, backupService, every), c.unitFile(h.Name, backupTimer, every)}
	c.add(h.Name, resource.Unit{Name: backupTimer, Inputs: inputs},
		inputSteps(h.Name, inputs), step(h.Name, script), step(h.Name, resource.Directory{Path: b.Directory}),
		c.credentialSteps(h, etcdCAFile, etcdBackupCert), step(Cluster, c.etcdGate()))
}

// backupSettings are the values for the template of backupScript.
func backupSettings(inv *inventory.Inventory) map[string]any {
	return map[string]any{
		"Directory": inv.Backup.Directory, "First": inv.Backup.Keep + 1, "After": inv.Backup.After,
		"Port": EtcdClientPort, "Authority": etcdCAFile, "Certificate": etcdBackupCert, "Key": keyFile(etcdBackupCert),
	}
}

// backupQuery names the query for a member's newest snapshot.
const backupQuery = "backups"

// newestBackup prints the name and size of the newest snapshot in a directory. Snapshot names sort
// by time.
const newestBackup = `cd -- "$1" || exit
newest=
for name in etcd-[0-9]*Z-r[0-9]*.db; do newest=$name; done
stat -c '%n %s' -- "$newest"
`

// backupQueries ask an etcd member for its newest snapshot and the result of its last backup.
func backupQueries(inv *inventory.Inventory, h inventory.Host) []fact.Query {
	if !onBackedUp(inv, h) {
		return nil
	}
	return []fact.Query{
		{Kind: fact.KindCondition, Name: backupQuery, Script: newestBackup, Args: []string{inv.Backup.Directory}},
		{Kind: fact.KindUnit, Name: backupService},
	}
}

// Backup is a snapshot that is stored on an etcd member.
type Backup struct {
	Taken time.Time
	Size  int64 // in bytes
}

// NewestBackup returns a member's newest snapshot, or false if it has none.
func NewestBackup(member fact.Set) (Backup, bool) {
	lines, _ := member.Condition(backupQuery)
	name, bytes, _ := strings.Cut(strings.Join(lines, ""), " ")
	taken, _, _ := strings.Cut(strings.TrimPrefix(name, "etcd-"), "-r")
	when, err := time.Parse("20060102T150405Z", taken)
	size, badSize := strconv.ParseInt(bytes, 10, 64)
	return Backup{when, size}, err == nil && badSize == nil && size >= 0
}

// BackupTrouble returns why a member's last snapshot could not be taken or copied off the host, or
// "" if it succeeded.
func BackupTrouble(member fact.Set) string {
	unit, _ := member.Unit(backupService)
	return unit.Trouble()
}

// MemberSince returns when a host became an etcd member, or the zero time if that is unknown. It
// uses the bootstrap file, which is written before etcd first starts and never changes.
func MemberSince(host fact.Set) time.Time {
	found, _ := host.File(bootstrapFile)
	return found.MTime
}
