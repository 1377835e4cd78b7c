package provision

import (
	"context"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// applyEtcdKeys writes the desired keys to etcd and deletes unwanted keys. If etcd was unavailable
// at plan time, the plan could not show which keys would be deleted. In that case no key is
// deleted.
func applyEtcdKeys(ctx context.Context, t *task, e resource.EtcdKeys) (fact.Record, error) {
	members, config, err := t.executor.etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	found, err := cluster.EtcdKeys(ctx, members, config, e.Prefix)
	if err != nil {
		return fact.Record{}, err
	}
	writes := e.Writes(found.Keys)
	if t.item.Change.Action == resource.Deferred {
		writes = slices.DeleteFunc(writes, func(w resource.EtcdWrite) bool { return w.After == "" })
	}
	return t.item.Change.Record, cluster.WriteEtcdKeys(ctx, members, config, writes)
}

func removeEtcdKeys(ctx context.Context, t *task, o resource.Orphan) error {
	names := t.executor.Fleet.HostsWith(inventory.RoleEtcd)
	if len(names) == 0 { // etcd is being removed too; delete the keys anyway, because its data may be reused later
		for _, host := range t.executor.Fleet.Inventory.Hosts {
			if t.executor.facts(host.Name).Host.State.Resources[plan.EtcdUnit] != nil {
				names = append(names, host.Name)
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	members, config, err := t.executor.Fleet.Etcd(ctx, names)
	if err != nil {
		return err
	}
	return cluster.DeleteEtcdKeys(ctx, members, config, o.Was.Name())
}
