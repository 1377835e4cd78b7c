package fleet

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
)

// maxRevisionBump is the largest amount by which a restore raises etcd's revision above the
// revision of the data that it replaces. An undo must skip this many revisions, because clients may
// have seen any of them.
//
// Most restores raise the revision by only 2 * plan.RevisionBump. An undo raises it by
// maxRevisionBump + plan.RevisionBump, but starts from a revision that is at least
// plan.RevisionBump below the current one. An undo therefore also stays within the limit.
const maxRevisionBump = 10 * plan.RevisionBump

// UndoError reports why a restore can't be undone.
type UndoError struct {
	text, hint string
	err        error
}

func (e *UndoError) Error() string {
	if e.err != nil {
		return fmt.Sprintf("%s: %v", e.text, e.err)
	}
	return e.text
}
func (e *UndoError) Unwrap() error { return e.err }

// Hint tells the user what to do.
func (e *UndoError) Hint() string { return e.hint }

// replacedData describes the etcd data that a host kept from before its last restore.
type replacedData struct {
	cluster  uint64    // cluster ID of the current data
	replaced uint64    // cluster ID of the replaced data, or 0
	data     *Snapshot // the replaced data, or nil
}

// Before returns etcd's data as it was before the last restore, for `restore -undo`. It uses the
// member whose old data has the highest revision. If the restore was interrupted, some members may
// still run with the old data, and that data is compared too. All members must answer, because any
// of them may have the latest data. No host is changed. If no member has old data, the error is an
// *UndoError.
func (f *Fleet) Before(ctx context.Context) (*Snapshot, error) {
	hosts := f.HostsWith(inventory.RoleEtcd)
	found, errs := make([]replacedData, len(hosts)), make([]error, len(hosts))
	panics.Each(len(hosts), func(i int) { found[i], errs[i] = f.replacedDataOn(ctx, hosts[i]) })
	if err := cmp.Or(errs...); err != nil {
		return nil, &UndoError{text: "an etcd member can't be queried, and it may have the latest data from before the restore", err: err,
			hint: "make the host reachable; if it is permanently lost, move its `etcd` role to another host or remove the role"}
	}
	var last replacedData
	for _, k := range found {
		if k.data != nil && (last.data == nil || k.data.Revision > last.data.Revision) {
			last = k
		}
	}
	if last.data == nil {
		return nil, &UndoError{text: "no etcd member has data from before a restore", hint: "either there was no restore, or the data has been deleted; to restore a backup, run: kinstall restore " + f.Inventory.Path + " BACKUP"}
	}
	latest := last.data
	for i, k := range found {
		if k.cluster != last.replaced {
			continue
		}
		own, err := f.Snapshot(ctx, hosts[i])
		if err != nil {
			return nil, err
		}
		if own.Revision > latest.Revision {
			own, latest = latest, own
		}
		_ = own.Close()
	}
	latest.Seen = latest.Revision + maxRevisionBump
	return latest, nil
}

// replacedDataOn finds the etcd data that the last restore replaced on one host. A restore moves
// the old data to a directory that is named after the new cluster's ID. The ID in the host's
// current data therefore gives the name of that directory.
func (f *Fleet) replacedDataOn(ctx context.Context, host string) (k replacedData, err error) {
	m, err := f.Connect(ctx, host)
	if err != nil {
		return k, err
	}
	whose := func(member string) (uint64, error) {
		log := fact.Query{Kind: fact.KindEtcdData, Name: member + "/wal"}
		facts, _, err := m.Ask(ctx, []fact.Query{log})
		if err != nil {
			return 0, err
		}
		data, err := facts.EtcdData(log.Name)
		return data.ClusterID, err
	}
	if k.cluster, err = whose(f.memberDirectory()); err != nil {
		return k, err
	}
	directory, began := f.Inventory.Etcd.DataDir, k.cluster
	if began == 0 { // no current data: the restore may have been killed after it moved the old data away
		if began, err = whose(resource.EtcdSnapshot{Directory: directory}.Ready() + "/member"); err != nil {
			return k, err
		}
	}
	aside := resource.EtcdBefore(directory, began)
	if k.replaced, err = whose(aside); err != nil || k.replaced == 0 {
		return k, err
	}
	k.data, err = f.database(ctx, host, aside)
	return k, err
}
