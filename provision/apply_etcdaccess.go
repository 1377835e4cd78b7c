package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// applyEtcdAccess makes etcd's users and roles as the plan showed. Where etcd was
// not there to be compared with, those that are not wanted stay: nobody was told
// of them.
func applyEtcdAccess(ctx context.Context, t *task, a resource.EtcdAccess) (fact.Record, error) {
	members, config, err := t.executor.etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	return fact.Record{}, cluster.WriteEtcdAccess(ctx, members, config, a, t.item.Change.Action != resource.Deferred)
}
