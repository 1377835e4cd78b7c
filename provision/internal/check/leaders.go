package check

import (
	"context"
	"fmt"
	"time"
)

// WaitRenewed implements Checker. It waits for each renewal time to change, so it does not depend
// on the hosts' clocks.
func (e Cluster) WaitRenewed(ctx context.Context, leases []string) error {
	first := map[string]time.Time{}
	return e.until(ctx, func(string) {}, func(ctx context.Context) error {
		client, err := e.Kubernetes(ctx)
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
