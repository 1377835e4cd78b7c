package inventory

import (
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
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

func backupBlock() *schema.Block {
	return &schema.Block{
		Name: "backup",
		Doc:  "Scheduled etcd snapshots, which contain all data of the cluster. Each snapshot is taken on the host of the etcd leader. See [Backups](../guides/backups.md) and [Restore](../guides/disaster-recovery.md#restore).",
		Example: `backup {
  every = "6h"
  keep  = 8
  after = "rclone copy $SNAPSHOT offsite:wuxia"
}`,
		Attrs: []schema.Attr{
			{Name: "enabled", Kind: schema.Boolean(), Fallback: `true`,
				Doc: "`false` turns off scheduled snapshots. Existing snapshots are kept."},
			{Name: "every", Kind: schema.Duration(time.Minute), Fallback: `"12h"`,
				Doc:     "Interval between snapshots. After a leader change, one interval can be up to twice as long.",
				Example: `"6h"`},
			{Name: "keep", Kind: schema.Number(1, 1000), Fallback: `5`,
				Doc:     "Number of snapshots that each member keeps. The oldest are deleted.",
				Example: `14`},
			{Name: "directory", Kind: schema.Text("path on the hosts", backupDirectory), Fallback: `"/var/lib/etcd-backups"`,
				Doc:     "Directory for snapshots on each member. Only root can access it.",
				Example: `"/srv/etcd-backups"`},
			{Name: "after", Kind: schema.Text("command", shellCommand),
				Doc:     "Shell command that copies each new snapshot off the host. It runs as root on the member, with the snapshot's path in `$SNAPSHOT`. Plans show the command, so keep credentials in a file on the hosts.",
				Example: `"rclone copy $SNAPSHOT offsite:wuxia"`},
		},
	}
}

// backup warns if snapshots are off, and checks that the backup directory is separate
// from etcd's data directory.
func (r *rules) backup() {
	b, e := &r.inv.Backup, &r.inv.Etcd
	if r.hostsUnknown || len(r.with(RoleEtcd)) == 0 {
		return
	}
	if r.Good(&b.Enabled) && !b.Enabled {
		r.Report(problem.NoBackups.At(r.Subject(&b.Enabled, b), "backup.enabled is false."))
	}
	if r.Good(&b.Directory, &e.DataDir) && (schema.InTree(b.Directory, e.DataDir) || schema.InTree(e.DataDir, b.Directory)) {
		r.Report(problem.BackupInData.At(r.eitherOf(&b.Directory, &e.DataDir), "backup.directory %s overlaps with etcd.data_dir %s.", problem.Quote(b.Directory), problem.Quote(e.DataDir)))
	}
}

// backupDirectory accepts only a dedicated directory, because kinstall makes the directory
// accessible only to root.
func backupDirectory(s string) *problem.Problem {
	if f := schema.HostPath(s); f != nil {
		return f
	}
	if strings.HasPrefix(s, "/var/backups/") {
		return nil
	}
	return schema.DataDirectory("etcd-backups")(s)
}

// shellCommand accepts a shell command on one line.
func shellCommand(s string) *problem.Problem {
	if strings.TrimSpace(s) == "" {
		return problem.InvalidText.New("%s is an empty command.", problem.Quote(s)).Advise("Write a command, or remove the attribute.")
	}
	return schema.AnyText(s)
}
