// Package restore executes the steps of `kinstall restore`.
package restore

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/transfer"
	"github.com/kinstall/kinstall/provision/shell"
)

// Snapshots is a function that opens the etcd snapshot to restore. Each call returns a new reader
// at the start of the snapshot.
type Snapshots func() (io.ReadCloser, error)

// Appliers restores one snapshot.
type Appliers struct {
	*step.Session
	Files     *transfer.Service
	Snapshots Snapshots
	// Claim adds records to the state files of the control-plane nodes.
	Claim func(context.Context, map[resource.ID]fact.Record) error

	unmanaged []string // see fact.Restore
}

// EtcdSnapshot uploads the snapshot to an etcd host, and builds a new etcd data directory from
// the snapshot with etcdutl. It first removes any such directory that an earlier run left behind.
func (ap *Appliers) EtcdSnapshot(ctx context.Context, t *step.Task, s resource.EtcdSnapshot) (fact.Record, error) {
	remote := t.Staged
	if remote == "" {
		var err error
		if remote, err = ap.sendSnapshot(ctx, t, s.Snapshot); err != nil {
			return fact.Record{}, err
		}
	}
	t.Report("restoring")
	ready := shell.Quote(s.Ready())
	return fact.Record{}, t.Machine.Script(ctx, t.Label, transfer.VerifyScript(remote, s.Snapshot.SHA256)+fmt.Sprintf(`rm -rf -- %[1]s
tmp=%[1]s # removed on failure, for example if the disk is full
etcdutl snapshot restore "$upload" --data-dir %[1]s \
	--name %[2]s --initial-advertise-peer-urls %[3]s \
	--initial-cluster %[4]s --initial-cluster-token %[5]s \
	--bump-revision %[6]d --mark-compacted
chown -R -- %[7]s %[1]s
sync -d -- %[1]s
tmp=
`, ready, shell.Quote(s.Name), shell.Quote(strings.Join(s.Members[s.Name], ",")), shell.Quote(s.InitialCluster()), shell.Quote(s.Token), s.Bump, shell.Quote(s.Owner+":"+s.Owner)))
}

func (ap *Appliers) sendSnapshot(ctx context.Context, t *step.Task, s resource.Snapshot) (remote string, err error) {
	if ap.Snapshots == nil {
		return "", errors.New("there is no snapshot to restore")
	}
	return ap.Files.Upload(ctx, t, ap.Snapshots, s.Size, transfer.UploadName(t, s.SHA256, "etcd-snapshot.db"))
}

// EtcdRestore stops etcd, moves its data directory aside, and moves the restored data
// directory into place. If the script is killed between the two moves, the etcd member has no data.
// The next run detects this and restores the snapshot again.
func (ap *Appliers) EtcdRestore(ctx context.Context, t *step.Task, r resource.EtcdRestore) (fact.Record, error) {
	return fact.Record{}, t.Machine.Script(ctx, t.Label, shell.Set("unit", resource.ID(plan.EtcdUnit).Name(), "ready", r.Ready(), "data", r.Directory,
		"aside", r.Aside(), "stale", strconv.Itoa(fleet.ExitStale))+replaceDataScript)
}

// WorkloadRestart restarts the workloads whose pods were created before the current CA. It
// does not wait for the new pods, because a workload that was already broken in the backup must not
// make the restore fail. Later steps wait for cluster DNS and add-ons.
func (ap *Appliers) WorkloadRestart(ctx context.Context, t *step.Task, _ resource.WorkloadRestart) (fact.Record, error) {
	ctx, cancel := ap.Fleet.WithTimeout(ctx, fleet.LongStepTime)
	defer cancel()
	defer context.AfterFunc(ap.Stopping, cancel)()
	t.Report("waiting until all namespaces have the current CA")
	outdated, err := ap.Fleet.Outdated(ctx, plan.AuthorityKubernetes, resource.StageSign)
	if err != nil {
		return fact.Record{}, err
	}
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	var failures []error
	for _, w := range outdated.Workloads {
		t.Report("restarting " + w.String())
		failures = append(failures, client.BeginRestart(ctx, w))
	}
	if len(outdated.Pods) > 0 {
		t.Report("recreate these pods yourself: " + strings.Join(outdated.Pods, ", "))
	}
	return fact.Record{}, errors.Join(failures...)
}

//go:embed replace_data.sh
var replaceDataScript string
