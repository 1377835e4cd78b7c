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
	// last ready pod of a workload or Service only if the plan has announced that outage.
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
	again := &forecast{Session: e.Session, node: node, drain: true}
	guard := again.staying()
	if err := checkBudgets(ctx, e.Session, client, node, guard); err != nil {
		return err
	}
	guard.Keep, guard.Last = again.keep, e.Protection().ExtendsAPI
	guard.Check = func(ctx context.Context, kept []string) error { return again.check(ctx, client, kept) }
	guard.Services = func(ctx context.Context, namespace string) (map[string][]string, error) {
		return servicesOfPods(ctx, client, namespace)
	}
	err = client.DrainGuarded(ctx, node, guard, func(text string) { report(Topic + text) })
	if hopeless, ok := errors.AsType[*Error](err); ok {
		return hopeless
	}
	if failed, ok := errors.AsType[*cluster.DrainError](err); ok && len(failed.Kept) > 0 {
		blocked := blockedBy(ctx, e.Session, err, "drain_timeout", failed.Kept)
		if hint := failed.Hint(); hint != cluster.LastReplicaHint { // a budget blocks another pod
			blocked.hint = hint + ". " + acceptHint(failed.Kept)
		}
		return blocked
	}
	return err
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
	s.Services.Guard(node)
	if err := awaitJobs(ctx, s, node, report); err != nil {
		return err
	}
	if err := awaitControllers(ctx, s, node, report); err != nil {
		return err
	}
	ctx, cancel := within(ctx, s, cmp.Or(s.Fleet.Inventory.Rollout.DrainTimeout, drainTimeout), "drain_timeout")
	defer cancel()
	report("evicting its pods")
	return nodes.Drain(ctx, node, report)
}

// Retire is like Node, for a node that stays out of service. It also waits for the node's Services.
func Retire(ctx context.Context, s *step.Session, nodes Nodes, node string, report func(string)) error {
	if err := Node(ctx, s, nodes, node, report); err != nil {
		return err
	}
	return awaitServices(ctx, s, node, report)
}
