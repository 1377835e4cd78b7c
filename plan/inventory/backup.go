package inventory

import (
	"strings"
	"time"
)

// Backup is the `backup` block: the snapshots that members of etcd keep.
type Backup struct {
	Enabled   bool          // default true
	Every     time.Duration // default 12h
	Keep      int           // snapshots on each member; default 5
	Directory string        // on the members; default /var/lib/etcd-backups
	// After is a command line of the shell that is run with each new snapshot; "": none.
	After string
}

func backupBlock() *block {
	return &block{
		name: "backup",
		doc:  "The snapshots that members of etcd keep of all that the cluster stores. Each is taken on the host whose member leads. docs/guides/backups.md says how to look at them, docs/guides/disaster-recovery.md#restore how they are put back.",
		example: `backup {
  every = "6h"
  keep  = 8
  after = "rclone copy $SNAPSHOT offsite:wuxia"
}`,
		attrs: []attr{
			{name: "enabled", kind: boolean(), fallback: `true`,
				doc: "`false`: no snapshots are taken. Those that are there stay."},
			{name: "every", kind: duration(time.Minute), fallback: `"12h"`,
				doc:     "How often a snapshot is taken. When another member comes to lead, it may take up to twice as long once.",
				example: `"6h"`},
			{name: "keep", kind: number(1, 1000), fallback: `5`,
				doc:     "How many snapshots each member keeps; the oldest go.",
				example: `14`},
			{name: "directory", kind: text("path on the hosts", backupDirectory), fallback: `"/var/lib/etcd-backups"`,
				doc:     "Where they lie on the members, open to root alone.",
				example: `"/srv/etcd-backups"`},
			{name: "after", kind: text("command", shellCommand),
				doc:     "A command of the shell that sends each new snapshot away, run by root on the member: `$SNAPSHOT` is its path. What it logs in with belongs into a file on the hosts: the command stands in plans.",
				example: `"rclone copy $SNAPSHOT offsite:wuxia"`},
		},
	}
}

// backup warns of a cluster without snapshots, and checks that they don't lie among etcd's
// data.
func (r *rules) backup() {
	b, e := &r.inv.Backup, &r.inv.Etcd
	if r.hostsUnknown || len(r.with(RoleEtcd)) == 0 {
		return
	}
	if r.good(&b.Enabled) && !b.Enabled {
		r.report(noBackups.at(r.subject(&b.Enabled, b), "backup.enabled is false."))
	}
	if r.good(&b.Directory, &e.DataDir) && (inTree(b.Directory, e.DataDir) || inTree(e.DataDir, b.Directory)) {
		r.report(backupInData.at(r.eitherOf(&b.Directory, &e.DataDir), "backup.directory is %s, and etcd.data_dir %s.", quote(b.Directory), quote(e.DataDir)))
	}
}

// backupDirectory is a directory for snapshots alone, which becomes private.
func backupDirectory(s string) *problem {
	if f := hostPath(s); f != nil {
		return f
	}
	if strings.HasPrefix(s, "/var/backups/") {
		return nil
	}
	return dataDirectory("etcd-backups")(s)
}

// shellCommand is one line for a shell.
func shellCommand(s string) *problem {
	if strings.TrimSpace(s) == "" {
		return problemf(invalidText, "%s is no command.", quote(s)).advise("Leave it out to run none.")
	}
	return anyText(s)
}
