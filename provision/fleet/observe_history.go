package fleet

import (
	"context"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

// ObserveEtcd queries etcd again for its members and its snapshot counters. If etcd does not answer
// a query, that answer is missing from the result.
func (f *Fleet) ObserveEtcd(ctx context.Context, observed plan.Observed) fact.Set {
	facts := fact.NewSet(fact.Host{})
	f.observeMembers(ctx, facts, observed)
	f.observeHistory(ctx, facts, observed)
	return facts
}

// observeHistory adds the snapshot counters that are stored in etcd to the facts. The plan reports
// data loss if etcd's counter is lower than the counter that a host recorded. Call observeHistory
// after reading the hosts. A snapshot that is taken between the two reads then only makes etcd's
// counter higher, and is not mistaken for data loss.
func (f *Fleet) observeHistory(ctx context.Context, facts fact.Set, observed plan.Observed) {
	if found, err := facts.EtcdMembers(); err == nil && found.Quorum {
		// Ignore the error: the plan reports that the counters are missing (see
		// Delta.EtcdHistoryUnchecked).
		_ = f.observeEtcd(ctx, facts, plan.HistoryQueries(f.Inventory, observed), usableMembers(f.members(observed), observed))
	}
}
