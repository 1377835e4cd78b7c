package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// applyEtcdAccess writes the desired etcd users and roles, and deletes unwanted ones. If etcd was
// unavailable at plan time, the plan could not show these deletions. In that case no user or role
// is deleted.
func applyEtcdAccess(ctx context.Context, t *task, a resource.EtcdAccess) (fact.Record, error) {
	members, config, err := t.executor.etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	return fact.Record{}, cluster.WriteEtcdAccess(ctx, members, config, a, t.item.Change.Action != resource.Deferred)
}
