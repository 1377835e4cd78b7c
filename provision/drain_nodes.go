package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// The type nodes is the interface for cordoning, draining and deleting Kubernetes nodes. The reason
// for a cordon is one of the resource.CordonFor… constants.
type nodes interface {
	// cordon marks a node unschedulable. It returns false if the node was already cordoned for
	// another reason.
	cordon(ctx context.Context, node, why string) (own bool, err error)
	// uncordon removes a cordon only if it was set for the same reason.
	uncordon(ctx context.Context, node, why string) error
	// drain evicts the pods of a cordoned node and waits until they are gone.
	drain(ctx context.Context, node string, report func(string)) error
	// remove deletes a Node object.
	remove(ctx context.Context, node string) error
}

// clusterNodes implements nodes with the Kubernetes API.
type clusterNodes struct{ *Executor }

// drainTimeout is the default for the inventory's drain_timeout.
const drainTimeout = 5 * time.Minute

// replicaTimeout limits how long a drain before a reboot spares the last ready replica of a
// workload. The other replicas may never become ready, for example because no node has capacity.
const replicaTimeout = 2 * time.Minute

func (e clusterNodes) cordon(ctx context.Context, node, why string) (own bool, err error) {
	err = e.patch(ctx, func(ctx context.Context, client *cluster.Client) (err error) {
		own, err = client.Cordon(ctx, node, why)
		return err
	})
	return own, err
}

func (e clusterNodes) uncordon(ctx context.Context, node, why string) error {
	return e.patch(ctx, func(ctx context.Context, client *cluster.Client) error { return client.Uncordon(ctx, node, why) })
}

func (e clusterNodes) drain(ctx context.Context, node string, report func(string)) error {
	client, err := e.api(ctx)
	if err != nil {
		return err
	}
	if e.delta.Plan.Reboots() {
		return client.DrainSparingReplicas(ctx, node, min(e.Fleet.Scaled(replicaTimeout), e.Fleet.Inventory.Rollout.DrainTimeout/2), report)
	}
	return client.Drain(ctx, node, report)
}

func (e clusterNodes) remove(ctx context.Context, node string) error {
	return e.patch(ctx, func(ctx context.Context, client *cluster.Client) error { return client.DeleteNode(ctx, node) })
}

// errStopped is the cause of a wait that was canceled because the run is stopping.
var errStopped = errors.New("interrupted")

// drain evicts the pods of a cordoned node and waits until they have terminated. It fails after
// drain_timeout, or when the run is stopped.
func (e *Executor) drain(ctx context.Context, node string, report func(string)) error {
	limit := cmp.Or(e.Fleet.Inventory.Rollout.DrainTimeout, drainTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s (drain_timeout)", limit))
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	defer context.AfterFunc(e.stopping, func() { giveUp(errStopped) })()
	report("evicting its pods")
	return e.nodes.drain(ctx, node, report)
}

// drainNode cordons and drains a Kubernetes node before a rolling update changes it, if the update
// requires a drain. If the drain fails, drainNode uncordons the node.
func (r *run) drainNode(t *turn) error {
	member := t.member()
	node := member.Step.Rollout.Evacuate
	if node == "" {
		return nil
	}
	e, report := r.executor, r.reporter(member)
	report("cordoning node " + node)
	own, err := e.nodes.cordon(r.work, node, resource.CordonForTurn)
	if err != nil {
		return err
	}
	t.cordoned = own
	if err := e.drain(r.work, node, report); err != nil {
		r.uncordon(t)
		return err
	}
	return nil
}

// uncordon makes a Kubernetes node schedulable again if its rolling update cordoned it. If that
// fails, the next plan recognizes that kinstall set the cordon, and removes it.
func (r *run) uncordon(t *turn) {
	if !t.cordoned {
		return
	}
	t.cordoned = false
	member := t.member()
	node := member.Step.Rollout.Evacuate
	if err := r.executor.nodes.uncordon(r.work, node, resource.CordonForTurn); err != nil {
		r.reporter(member)(fmt.Sprintf("node %s stays cordoned until the next apply: %v", node, err))
	}
}
