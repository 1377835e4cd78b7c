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

// seenSince is how far above the data that it replaces a restoration begins at most. Most add
// two bumps. One that goes back adds these ten and another to data that are a bump below
// those it replaces.
const seenSince = 10 * plan.RevisionBump

// UndoError says why there is no going back to what etcd had before a restoration.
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

// Hint says what the user can do about it.
func (e *UndoError) Hint() string { return e.hint }

// kept is what a host has of before the last restoration that it took part in.
type kept struct {
	cluster  uint64    // whose data its member has now
	replaced uint64    // whose data it had before, 0 for none
	data     *Snapshot // nil for none
}

// Before takes a snapshot of what etcd had before the last restoration, of the member that
// has the highest revision of it. One that an interrupted restoration did not get to has
// these data in use. All members must answer: any may have the latest. Nothing on hosts is
// changed. The error is an *UndoError where there is no such snapshot.
func (f *Fleet) Before(ctx context.Context) (*Snapshot, error) {
	hosts := f.HostsWith(inventory.RoleEtcd)
	found, errs := make([]kept, len(hosts)), make([]error, len(hosts))
	panics.Each(len(hosts), func(i int) { found[i], errs[i] = f.kept(ctx, hosts[i]) })
	if err := cmp.Or(errs...); err != nil {
		return nil, &UndoError{text: "any member of etcd may have the latest data of before the restoration, and one can't be asked", err: err,
			hint: "bring it back; or, if it is gone, give its role `etcd` to another host, or to none"}
	}
	var last kept
	for _, k := range found {
		if k.data != nil && (last.data == nil || k.data.Revision > last.data.Revision) {
			last = k
		}
	}
	if last.data == nil {
		return nil, &UndoError{text: "no member of etcd has data of before a restoration", hint: "there was none, or they were deleted since; a backup can be restored: kinstall restore " + f.Inventory.Path + " BACKUP"}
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
	latest.Seen = latest.Revision + seenSince
	return latest, nil
}

// kept looks at one host. What was moved aside is named after the cluster that took its
// place, so that there is no doubt which data were replaced last.
func (f *Fleet) kept(ctx context.Context, host string) (k kept, err error) {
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
	if began == 0 { // perhaps it was killed between moving the old data away and the new ones in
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
