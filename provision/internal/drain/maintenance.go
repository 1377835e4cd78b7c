package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Maintenance protects the user's workloads while nodes reboot or get a new minor version. Its
// methods do nothing for a rollout without a batch.
//
// Before a node goes out of service, an annotation records what is healthy there. The annotation
// stays until all of that has recovered, so a resumed run waits for the same things.
type Maintenance struct {
	*step.Session
	out      sync.Map   // the nodes between Begin and End
	settling sync.Mutex // only one node of a batch waits for the recovery
}

// Begin waits for the recovery of earlier nodes, runs the user's checks, and records the baseline.
func (m *Maintenance) Begin(ctx context.Context, node string, r plan.Rollout, report func(string)) error {
	if r.Batch == nil {
		return nil
	}
	// If an interrupted run has drained the node, its workloads can't recover before it is back.
	found, _ := m.Delta.Observed.Cluster.Node(node)
	resumed := found.Cordon == resource.CordonForTurn
	if !resumed {
		earlier := func(name string, n fact.Node) bool { return name == node || n.Ready && !slices.Contains(r.Batch, name) }
		if err := m.settle(ctx, earlier, report); err != nil {
			return err
		}
		if err := Check(ctx, m.Session, node, inventory.CheckBefore, report); err != nil {
			return err
		}
	}
	m.out.Store(node, true)
	if _, current := parseBaseline(found.Annotations[baselineAnnotation]); resumed && current {
		return nil
	}
	return await(ctx, m.Session, m.Fleet.Scaled(step.PatchTimeout), "cluster.timeout_factor", report, func(ctx context.Context, c *cluster.Client) error {
		return m.record(ctx, c, node)
	})
}

// End waits until the workloads have recovered and the user's checks pass. Call it when the node is
// uncordoned. While another node of the batch is out of service, the wait is left to that node.
func (m *Maintenance) End(ctx context.Context, node string, r plan.Rollout, report func(string)) error {
	if r.Batch == nil {
		return nil
	}
	m.out.Store(node, false)
	if slices.ContainsFunc(r.Batch, m.isOut) {
		return nil
	}
	return m.settle(ctx, func(name string, _ fact.Node) bool { return slices.Contains(r.Batch, name) && !m.isOut(name) }, report)
}

// isOut reports whether this run or an interrupted one has taken a node out of service.
func (m *Maintenance) isOut(node string) bool {
	if out, known := m.out.Load(node); known {
		return out.(bool)
	}
	found, _ := m.Delta.Observed.Cluster.Node(node)
	return found.Cordon == resource.CordonForTurn
}

// settle waits for the recovery of the selected nodes that have a baseline, and then removes it.
func (m *Maintenance) settle(ctx context.Context, selects func(string, fact.Node) bool, report func(string)) error {
	m.settling.Lock()
	defer m.settling.Unlock()
	var nodes []corev1.Node
	err := await(ctx, m.Session, m.Fleet.Scaled(step.PatchTimeout), "cluster.timeout_factor", report, func(ctx context.Context, c *cluster.Client) (err error) {
		nodes, err = c.Nodes(ctx)
		return err
	})
	if err != nil {
		return err
	}
	for i := range nodes {
		name, text := nodes[i].Name, nodes[i].Annotations[baselineAnnotation]
		if text == "" || !selects(name, cluster.NodeFact(&nodes[i])) {
			continue
		}
		if b, current := parseBaseline(text); current {
			err := await(ctx, m.Session, m.Fleet.Inventory.Rollout.RecoveryTimeout, "recovery_timeout", report, func(ctx context.Context, c *cluster.Client) error {
				return b.recovered(ctx, c, name)
			})
			if err != nil {
				return &Error{fmt.Errorf("the workloads of %s have not recovered: %w", name, err), fmt.Sprintf(
					"run the same command again to keep waiting; recovery_timeout in the rollout block allows more time. To continue without them, first run:\nkubectl annotate node %s %s-", name, baselineAnnotation)}
			}
			if err := Check(ctx, m.Session, name, inventory.CheckAfter, report); err != nil {
				return err
			}
		}
		if err := m.Patch(ctx, func(ctx context.Context, c *cluster.Client) error {
			return c.Annotate(ctx, name, baselineAnnotation, "")
		}); err != nil {
			return err
		}
	}
	return nil
}

// AwaitReplicas waits until the pods that are still on a node can stop without an unannounced outage.
func (m *Maintenance) AwaitReplicas(ctx context.Context, node string, r plan.Rollout, report func(string)) error {
	if r.Batch == nil {
		return nil
	}
	if err := awaitJobs(ctx, m.Session, node, report); err != nil {
		return err
	}
	mayStop := announced(m.Delta)
	err := await(ctx, m.Session, m.Fleet.Inventory.Rollout.DrainTimeout, "drain_timeout", report, func(ctx context.Context, c *cluster.Client) error {
		local, err := workloadsOn(ctx, c, node)
		if err != nil {
			return err
		}
		local = slices.DeleteFunc(local, func(w workload) bool { return w.Local || mayStop(w.String()) })
		ready, err := countReady(ctx, c, local, func(_ workload, on string) bool { return !slices.Contains(r.Batch, on) })
		for _, w := range local {
			if err == nil && ready[w.String()] == 0 {
				return fmt.Errorf("%s has no ready replica on another node", w)
			}
		}
		return err
	})
	if err != nil {
		return &Error{fmt.Errorf("the pods on %s can't stop: %w", node, err), cluster.LastReplicaHint}
	}
	return nil
}

// awaitJobs waits until no Job runs on a node, if the inventory asks for that.
func awaitJobs(ctx context.Context, s *step.Session, node string, report func(string)) error {
	limit := s.Fleet.Inventory.Rollout.WaitForJobs
	if limit == 0 {
		return nil
	}
	err := await(ctx, s, limit, "wait_for_jobs", report, func(ctx context.Context, c *cluster.Client) error {
		var running error
		err := c.EachPod(ctx, "", node, func(pod *corev1.Pod) {
			if name, role := cluster.WorkloadOf(pod); role == fact.Job && running == nil {
				running = fmt.Errorf("%s is still running", name)
			}
		})
		return errors.Join(err, running)
	})
	if err != nil {
		return &Error{fmt.Errorf("the Jobs on %s have not finished: %w", node, err), "run the same command again to keep waiting. To interrupt Jobs, remove wait_for_jobs from the rollout block"}
	}
	return nil
}

// Error reports a wait for the user's workloads that did not succeed.
type Error struct {
	error
	hint string
}

func (e *Error) Unwrap() error { return e.error }

// Hint tells the user what to do.
func (e *Error) Hint() string { return e.hint }

// pollInterval is the pause between two attempts of a wait.
const pollInterval = time.Second

// await repeats an attempt until it succeeds, the limit expires or the run is stopped.
func await(ctx context.Context, s *step.Session, limit time.Duration, setting string, report func(string), try func(context.Context, *cluster.Client) error) error {
	client, err := s.API(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := within(ctx, s, limit, setting)
	defer cancel()
	var last error
	for {
		began := time.Now()
		err := try(ctx, client)
		if err == nil || errors.Is(err, cluster.ErrNoKind) {
			return err
		}
		if last == nil || ctx.Err() == nil && err.Error() != last.Error() {
			last = err
			report("waiting: " + err.Error())
		}
		select {
		case <-time.After(max(pollInterval, time.Since(began))): // a large cluster is polled less often
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), last)
		}
	}
}
