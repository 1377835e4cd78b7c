package drain

import (
	"context"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// awaitControllers waits until the controller manager and the scheduler lead, if the node has pods to
// evict. Without them, an evicted pod would stay in its Services, and get no replacement.
func awaitControllers(ctx context.Context, s *step.Session, node string, report func(string)) error {
	if s.Services == nil {
		return nil // the plan has found no pod to evict
	}
	if err := awaitProxies(ctx, s, node, report); err != nil {
		return err
	}
	lead := cluster.LeadersCheck(s.Protection().Leases, fact.ControllerStart)
	err := await(ctx, s, s.Fleet.Scaled(step.GateTimeout), "cluster.timeout_factor", report, func(ctx context.Context, c *cluster.Client) error {
		if node != endpoints.AllNodes {
			if local, err := workloadsOn(ctx, c, node); err != nil || !slices.ContainsFunc(local, func(w workload) bool { return !w.Local }) {
				return err
			}
		}
		return lead(ctx, c)
	})
	if err != nil {
		return &Error{fmt.Errorf("no pod was stopped: %w", err), "`kinstall status` shows the state of the control plane; repair it, and run the same command again"}
	}
	return nil
}
