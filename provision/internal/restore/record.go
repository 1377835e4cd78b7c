package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"path"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Begin records on each etcd member that a restore is unfinished. It does nothing for another plan.
func (ap *Appliers) Begin(ctx context.Context) error {
	for _, item := range ap.Delta.Items {
		r, ok := item.Step.Resource.(resource.RestoredObjects)
		if !ok {
			continue
		}
		if r.Serving && ap.Fleet.Inventory.Kubernetes() {
			r.Restore.Unmanaged = ap.readUnmanaged(ctx)
		}
		ap.unmanaged, r.Restore.By = r.Restore.Unmanaged, fleet.User()
		content, _ := json.Marshal(r.Restore) // can't fail
		if err := ap.onMembers(ctx, func(m *fleet.Machine) error {
			return m.WriteFile(ctx, fleet.FileWrite{Label: "write " + fact.RestorePath, Path: fact.RestorePath, Content: content,
				Own: resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"}, AnyBefore: true})
		}); err != nil {
			return fmt.Errorf("the restore has not begun, because it could not be recorded: %w", err)
		}
	}
	return nil
}

// RestoredObjects ends the access that came back, and then removes the record of Begin. An apply can
// do all that remains.
func (ap *Appliers) RestoredObjects(ctx context.Context, t *step.Task, r resource.RestoredObjects) (fact.Record, error) {
	if ap.Fleet.Inventory.Kubernetes() {
		t.Report("looking for objects that the inventory no longer has")
		if err := ap.UntilStopped(ctx, func(ctx context.Context) error { return ap.sortOut(ctx, r.HandedOver) }); err != nil {
			return fact.Record{}, err
		}
	}
	// A host that failed right after the swap counts as restored, but still has the staging directory.
	ready := resource.EtcdSnapshot{Directory: ap.Fleet.Inventory.Etcd.DataDir}.Ready()
	return fact.Record{}, ap.onMembers(ctx, func(m *fleet.Machine) error {
		return m.Script(ctx, "remove "+fact.RestorePath, "rm -rf -- "+shell.Quote(ready)+" "+fact.RestorePath+"\nsync -- "+path.Dir(fact.RestorePath)+"\n")
	})
}

func (ap *Appliers) onMembers(ctx context.Context, do func(*fleet.Machine) error) error {
	for _, host := range ap.Fleet.HostsWith(inventory.RoleEtcd) {
		m, err := ap.Fleet.Connect(ctx, host)
		if err == nil {
			err = do(m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
