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

// applyEtcdKeys writes what the plan showed. Where etcd was not there to be
// compared with, keys that are not wanted stay: nobody was told of them.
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
	if len(names) == 0 { // etcd itself leaves, after its keys: it may come again, with its data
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
