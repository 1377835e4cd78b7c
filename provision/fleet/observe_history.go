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
	f.observeMembers(ctx, facts, f.members(observed))
	f.observeHistory(ctx, facts, observed)
	return facts
}

// observeHistory adds etcd's snapshot counters. Call it after the hosts were observed. In that
// order, a snapshot that is taken between the two observations only makes etcd look newer. It is
// not mistaken for data loss.
func (f *Fleet) observeHistory(ctx context.Context, facts fact.Set, observed plan.Observed) {
	if found, err := facts.EtcdMembers(); err == nil && found.Quorum {
		// The plan reports a missing answer, see Delta.EtcdHistoryUnchecked.
		_ = f.observeEtcd(ctx, facts, plan.HistoryQueries(f.Inventory, observed), f.members(observed))
	}
}
