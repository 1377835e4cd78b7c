package fleet

import (
	"cmp"
	"context"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
)

// observeWithHealth answers the queries and runs the cluster health checks at the same time. If the
// queries fail, it returns their error together with the results of the health checks, because
// those results may show the cause. For example, the health checks detect a broken webhook, which
// also makes the dry runs of kinstall's objects fail.
func observeWithHealth(ctx context.Context, client *cluster.Client, queries []fact.Query) (fact.Set, error) {
	var group panics.Group
	var health fact.Health
	i := slices.IndexFunc(queries, func(q fact.Query) bool { return q.Kind == fact.KindHealth })
	if i >= 0 {
		group.Go(func() (err error) {
			health, err = client.Health(ctx, len(queries[i].Args) > 0)
			return err
		})
	}
	facts, err := client.Observe(ctx, queries)
	if err != nil {
		facts = fact.NewSet(fact.Host{})
	}
	healthErr := group.Wait()
	if i >= 0 && healthErr == nil {
		if err != nil {
			health.Unchecked = nil // these checks probably failed with err, which is returned anyway
		}
		facts.Put(queries[i].Key(), health)
	}
	return facts, cmp.Or(err, healthErr)
}
