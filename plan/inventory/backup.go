package inventory

import (
	"strings"
	"time"
)

// Backup is the `backup` block, which configures scheduled etcd snapshots.
type Backup struct {
	Enabled   bool          // default true
	Every     time.Duration // default 12h
	Keep      int           // number of snapshots that each etcd member keeps; default 5
	Directory string        // snapshot directory on the etcd hosts; default /var/lib/etcd-backups
	// After is a shell command that runs after each new snapshot, or "".
	After string
}

func backupBlock() *block {
	return &block{
		name: "backup",
		doc:  "Scheduled etcd snapshots, which contain all data of the cluster. Each snapshot is taken on the host of the etcd leader. See [Backups](../guides/backups.md) and [Restore](../guides/disaster-recovery.md#restore).",
		example: `backup {
  every = "6h"
  keep  = 8
  after = "rclone copy $SNAPSHOT offsite:wuxia"
}`,
		attrs: []attr{
			{name: "enabled", kind: boolean(), fallback: `true`,
				doc: "`false` turns off scheduled snapshots. Existing snapshots are kept."},
			{name: "every", kind: duration(time.Minute), fallback: `"12h"`,
				doc:     "Interval between snapshots. After a leader change, one interval can be up to twice as long.",
				example: `"6h"`},
			{name: "keep", kind: number(1, 1000), fallback: `5`,
				doc:     "Number of snapshots that each member keeps. The oldest are deleted.",
				example: `14`},
			{name: "directory", kind: text("path on the hosts", backupDirectory), fallback: `"/var/lib/etcd-backups"`,
				doc:     "Directory for snapshots on each member. Only root can access it.",
				example: `"/srv/etcd-backups"`},
			{name: "after", kind: text("command", shellCommand),
				doc:     "Shell command that copies each new snapshot off the host. It runs as root on the member, with the snapshot's path in `$SNAPSHOT`. Plans show the command, so keep credentials in a file on the hosts.",
				example: `"rclone copy $SNAPSHOT offsite:wuxia"`},
		},
	}
}

// The method backup warns if snapshots are off, and checks that the backup directory is separate
// from etcd's data directory.
func (r *rules) backup() {
	b, e := &r.inv.Backup, &r.inv.Etcd
	if r.hostsUnknown || len(r.with(RoleEtcd)) == 0 {
		return
	}
	if r.good(&b.Enabled) && !b.Enabled {
		r.report(noBackups.at(r.subject(&b.Enabled, b), "backup.enabled is false."))
	}
	if r.good(&b.Directory, &e.DataDir) && (inTree(b.Directory, e.DataDir) || inTree(e.DataDir, b.Directory)) {
		r.report(backupInData.at(r.eitherOf(&b.Directory, &e.DataDir), "backup.directory %s overlaps with etcd.data_dir %s.", quote(b.Directory), quote(e.DataDir)))
	}
}

// backupDirectory accepts only a dedicated directory, because kinstall makes the directory
// accessible only to root.
func backupDirectory(s string) *problem {
	if f := hostPath(s); f != nil {
		return f
	}
	if strings.HasPrefix(s, "/var/backups/") {
		return nil
	}
	return dataDirectory("etcd-backups")(s)
}

// shellCommand accepts a shell command on one line.
func shellCommand(s string) *problem {
	if strings.TrimSpace(s) == "" {
		return problemf(invalidText, "%s is an empty command.", quote(s)).advise("Write a command, or remove the attribute.")
	}
	return anyText(s)
}
