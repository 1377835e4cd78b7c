package fleet

import (
	"cmp"
	"context"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
)

// observeWithHealth answers the queries and runs the health checks at the same time. The returned
// set is usable even if there is an error. It then contains only the results of the health checks,
// which may show the cause. For example, a broken webhook also fails the dry runs of kinstall's
// objects.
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
			health.Unchecked = nil // these entries would repeat err
		}
		facts.Put(queries[i].Key(), health)
	}
	return facts, cmp.Or(err, healthErr)
}
