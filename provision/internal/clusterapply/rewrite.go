package clusterapply

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// rewrites is the maximum number of times that objects are rewritten. The step fails if some objects
// in etcd still don't have the desired encryption after the last rewrite.
const rewrites = 3

// Rewrite rewrites all objects of one API resource, such as Secrets, until etcd stores them
// all encrypted with the desired key. It may need several passes, because API requests that were
// already in progress can still write objects with the old key.
func (ap *Appliers) Rewrite(ctx context.Context, t *step.Task, r resource.Rewrite) (fact.Record, error) {
	ctx, cancel := ap.Fleet.WithTimeout(ctx, fleet.LongStepTime)
	defer cancel()
	defer context.AfterFunc(ap.Stopping, cancel)()
	members, config, err := ap.Etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	client, err := ap.Kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	for i := range rewrites + 1 {
		found, err := cluster.StoredObjects(ctx, members, config, r.Resource)
		if err != nil || found.All(r.Key.Prefix()) {
			return fact.Record{}, err
		}
		if i == rewrites {
			break
		}
		if err := client.Rewrite(ctx, r.Resource, t.Report); err != nil {
			return fact.Record{}, err
		}
	}
	return fact.Record{}, fmt.Errorf("not all %s in etcd have the desired encryption (%s) after %d rewrites: another client, or an API server that is not in the inventory, is writing to etcd", r.Resource, r.Key, rewrites)
}
