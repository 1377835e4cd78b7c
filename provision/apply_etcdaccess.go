package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// applyEtcdAccess writes the planned etcd users and roles. If the step was deferred because etcd
// was unavailable, unwanted users and roles are kept: the plan did not show their deletion.
func applyEtcdAccess(ctx context.Context, t *task, a resource.EtcdAccess) (fact.Record, error) {
	members, config, err := t.executor.etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	return fact.Record{}, cluster.WriteEtcdAccess(ctx, members, config, a, t.item.Change.Action != resource.Deferred)
}
