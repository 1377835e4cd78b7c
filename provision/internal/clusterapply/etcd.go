package clusterapply

import (
	"context"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// EtcdKeys writes the desired keys to etcd and deletes unwanted keys. If etcd was unavailable
// at plan time, the plan could not show which keys would be deleted. In that case no key is
// deleted.
func (ap *Appliers) EtcdKeys(ctx context.Context, t *step.Task, e resource.EtcdKeys) (fact.Record, error) {
	members, config, err := ap.Etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	found, err := cluster.EtcdKeys(ctx, members, config, e.Prefix)
	if err != nil {
		return fact.Record{}, err
	}
	writes := e.Writes(found.Keys)
	if t.Change.Action == resource.Deferred {
		writes = slices.DeleteFunc(writes, func(w resource.EtcdWrite) bool { return w.After == "" })
	}
	return t.Change.Record, cluster.WriteEtcdKeys(ctx, members, config, writes)
}

// RemoveEtcdKeys deletes the keys with a prefix.
func (ap *Appliers) RemoveEtcdKeys(ctx context.Context, _ *step.Task, o resource.Orphan) error {
	names := ap.Fleet.HostsWith(inventory.RoleEtcd)
	if len(names) == 0 { // etcd is being removed too; delete the keys anyway, because its data may be reused later
		for _, host := range ap.Fleet.Inventory.Hosts {
			if ap.Facts(host.Name).Host.State.Resources[plan.EtcdUnit] != nil {
				names = append(names, host.Name)
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	members, config, err := ap.Fleet.Etcd(ctx, names)
	if err != nil {
		return err
	}
	return cluster.DeleteEtcdKeys(ctx, members, config, o.Was.Name())
}

// EtcdAccess writes the desired etcd users and roles, and deletes unwanted ones. If etcd was
// unavailable at plan time, the plan could not show these deletions. In that case only a restore
// deletes them, because its backup may have brought them back.
func (ap *Appliers) EtcdAccess(ctx context.Context, t *step.Task, a resource.EtcdAccess) (fact.Record, error) {
	members, config, err := ap.Etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	return fact.Record{}, cluster.WriteEtcdAccess(ctx, members, config, a, t.Change.Action != resource.Deferred || ap.Delta.ReplacesEtcdData())
}
