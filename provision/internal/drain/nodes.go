// Package drain takes a node or an API server out of service, and back into it.
package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Nodes cordons, drains and deletes Kubernetes nodes. The reason
// for a cordon is one of the resource.CordonFor… constants.
type Nodes interface {
	// Cordon marks a node unschedulable. It returns false if the node was already cordoned for
	// another reason.
	Cordon(ctx context.Context, node, why string) (own bool, err error)
	// Uncordon removes a cordon only if it was set for the same reason.
	Uncordon(ctx context.Context, node, why string) error
	// Drain evicts the pods of a cordoned node and waits until they are gone. It evicts the
	// last ready replica of a workload only if the plan has announced that outage.
	Drain(ctx context.Context, node string, report func(string)) error
	// Remove deletes a Node object. A forgotten host can't register it again.
	Remove(ctx context.Context, node string) error
}

// Cluster implements Nodes with the Kubernetes API.
type Cluster struct{ *step.Session }

// drainTimeout is the default for the inventory's drain_timeout.
const drainTimeout = 5 * time.Minute

// Cordon implements Nodes.
func (e Cluster) Cordon(ctx context.Context, node, why string) (own bool, err error) {
	err = e.Patch(ctx, func(ctx context.Context, client *cluster.Client) (err error) {
		own, err = client.Cordon(ctx, node, why)
		return err
	})
	return own, err
}

// Uncordon implements Nodes.
func (e Cluster) Uncordon(ctx context.Context, node, why string) error {
	return e.Patch(ctx, func(ctx context.Context, client *cluster.Client) error { return client.Uncordon(ctx, node, why) })
}

// Drain implements Nodes.
func (e Cluster) Drain(ctx context.Context, node string, report func(string)) error {
	client, err := e.API(ctx)
	if err != nil {
		return err
	}
	return client.DrainKeepingReplicas(ctx, node, announced(e.Delta), report)
}

// Remove implements Nodes.
func (e Cluster) Remove(ctx context.Context, node string) error {
	return e.Patch(ctx, func(ctx context.Context, client *cluster.Client) error {
		if slices.ContainsFunc(e.Delta.Leaving, func(l plan.Departure) bool { return l.Name == node && l.Forgotten }) {
			if err := client.DenyRegistration(ctx, node); err != nil {
				return err
			}
		}
		return client.DeleteNode(ctx, node)
	})
}

// announced returns a function that reports whether the plan has announced a workload's outage.
func announced(d *plan.Delta) func(workload string) bool {
	outages := map[string]bool{}
	for _, e := range d.Workloads {
		outages[e.Workload] = e.Outage
	}
	return func(workload string) bool { return outages[workload] }
}

// errStopped is the cause of a wait that was canceled because the run is stopping.
var errStopped = errors.New("interrupted")

// within returns a context that ends after a timeout of the rollout block, or when the run is stopped.
func within(ctx context.Context, s *step.Session, limit time.Duration, setting string) (context.Context, func()) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s (%s)", limit, setting))
	ctx, giveUp := context.WithCancelCause(ctx)
	forget := context.AfterFunc(s.Stopping, func() { giveUp(errStopped) })
	return ctx, func() { forget(); giveUp(nil); cancel() }
}

// Node evicts the pods of a cordoned node and waits until they have terminated. It fails after
// drain_timeout, or when the run is stopped.
func Node(ctx context.Context, s *step.Session, nodes Nodes, node string, report func(string)) error {
	if err := awaitJobs(ctx, s, node, report); err != nil {
		return err
	}
	ctx, cancel := within(ctx, s, cmp.Or(s.Fleet.Inventory.Rollout.DrainTimeout, drainTimeout), "drain_timeout")
	defer cancel()
	report("evicting its pods")
	return nodes.Drain(ctx, node, report)
}
