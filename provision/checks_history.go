package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/plan"
)

// checkHistory compares etcd's database with the snapshots on the hosts if the plan
// could not, because etcd was down. Call it when etcd has passed its health check.
func (e clusterChecks) checkHistory(ctx context.Context, report func(string)) error {
	if e.delta == nil || !e.delta.EtcdHistoryUnchecked() {
		return nil
	}
	var problems []plan.Problem
	err := e.until(ctx, report, func(ctx context.Context) error {
		var checked bool
		if problems, checked = e.delta.CheckEtcdHistory(e.Fleet.ObserveEtcd(ctx, e.delta.Observed)); !checked {
			return errors.New("etcd's database can't be compared with its snapshots yet")
		}
		return nil
	})
	if err != nil || len(problems) == 0 {
		return err
	}
	return &historyError{problems[0]}
}

// historyError reports a database that has lost data which a snapshot has.
type historyError struct{ problem plan.Problem }

func (e *historyError) Error() string { return e.problem.Summary }

// Hint says how to restore the data or accept the loss.
func (e *historyError) Hint() string { return e.problem.Hint }
