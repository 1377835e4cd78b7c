package provision

import (
	"context"
	"fmt"
	"time"
)

// leaderTimeout is how long apply waits for the leaders after an API outage. It covers a restart of
// the pod, and the 15 seconds that the new process waits for the old Lease to expire.
const leaderTimeout = time.Minute

// verifyLeaders runs after all steps. If the API was unavailable, it waits until the controller
// manager and the scheduler work again. They exit if they can't renew their Lease for 10 seconds,
// which can happen just after the API server has passed its health check.
//
// A timeout is only a warning, because the change itself has passed its checks.
func (r *run) verifyLeaders() {
	e := r.executor
	if r.firstErr != nil || r.ctx.Err() != nil {
		return
	}
	leases := e.delta.InterruptedLeases()
	if len(leases) == 0 {
		return
	}
	ctx, cancel := e.Fleet.WithTimeout(r.ctx, leaderTimeout)
	defer cancel()
	if err := e.checks.waitRenewed(ctx, leases); err != nil {
		e.Fleet.Options.Log(fmt.Sprintf("Warning: could not confirm that the controller manager and the scheduler work again; run `kinstall status`: %v", err))
	}
}

// waitRenewed implements checker. It waits for each renewal time to change, so it does not depend
// on the hosts' clocks.
func (e clusterChecks) waitRenewed(ctx context.Context, leases []string) error {
	first := map[string]time.Time{}
	return e.until(ctx, func(string) {}, func(ctx context.Context) error {
		client, err := e.kubernetes(ctx)
		if err != nil {
			return err
		}
		var waiting error
		for _, name := range leases {
			renewed, err := client.LeaderRenewal(ctx, name)
			if err != nil {
				return err
			}
			if _, known := first[name]; !known {
				first[name] = renewed
			}
			if renewed.Equal(first[name]) {
				waiting = fmt.Errorf("%s has not renewed its Lease", name)
			}
		}
		return waiting
	})
}
