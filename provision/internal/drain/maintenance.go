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
	tainting sync.Once
	tainted  bool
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
	if r.Evacuate != "" { // an operator may change a Service's endpoints as soon as the node is cordoned
		if err := awaitControllers(ctx, m.Session, node, report); err != nil {
			return err
		}
	}
	m.tainting.Do(func() { m.tainted = true; m.markPending(ctx, true) })
	m.out.Store(node, true)
	m.Services.Guard(node)
	if _, current := parseBaseline(found.Annotations[baselineAnnotation]); resumed && current {
		return nil
	}
	return await(ctx, m.Session, m.Fleet.Scaled(step.PatchTimeout), "cluster.timeout_factor", report, func(ctx context.Context, c *cluster.Client) error {
		return m.record(ctx, c, node)
	})
}

// End waits until the workloads and Services have recovered and the user's checks pass. Call it when
// the node is uncordoned. While another node of the batch is out of service, the wait is left to that node.
func (m *Maintenance) End(ctx context.Context, node string, r plan.Rollout, report func(string)) error {
	if r.Batch == nil {
		return nil
	}
	m.out.Store(node, false)
	if slices.ContainsFunc(r.Batch, m.isOut) {
		return nil
	}
	if err := m.settle(ctx, func(name string, _ fact.Node) bool { return slices.Contains(r.Batch, name) && !m.isOut(name) }, report); err != nil {
		return err
	}
	return checkOutages(ctx, m.Session, r.Batch...)
}

// Close removes the taints of the nodes that the run has not reached. Call it after the last step.
func (m *Maintenance) Close(ctx context.Context) {
	if m.tainted {
		m.markPending(context.WithoutCancel(ctx), false)
	}
}

// markPending only warns about an error, because the taint is only a preference.
func (m *Maintenance) markPending(ctx context.Context, pending bool) {
	for _, node := range m.Protection().Pending {
		if out, begun := m.out.Load(node); begun && !out.(bool) {
			continue // its uncordon has removed the taint
		}
		if err := m.Patch(ctx, func(ctx context.Context, c *cluster.Client) error { return c.MarkPending(ctx, node, pending) }); err != nil {
			m.Fleet.Options.Log(fmt.Sprintf("Warning: the taint %s was not updated on all nodes; an apply removes it: %v", resource.PendingTaint, err))
			return
		}
	}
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
		if b, current := parseBaseline(text); current && !m.returnsTo(b, &nodes[i]) {
			b.ignore(m.Protection().Accepts) // a workload that an earlier run has broken still counts
			err := await(ctx, m.Session, m.Fleet.Inventory.Rollout.RecoveryTimeout, "recovery_timeout", report, func(ctx context.Context, c *cluster.Client) error {
				return b.recovered(ctx, c, name, m.Services.Excuse)
			})
			if err != nil {
				return m.notRecovered(ctx, name, b, err)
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

// returnsTo reports whether this run has yet to return a node to the minor version of its baseline.
// The workloads may be unable to recover before that.
func (m *Maintenance) returnsTo(b *baseline, node *corev1.Node) bool {
	wanted := inventory.MinorOf(m.Fleet.Inventory.Cluster.Version)
	return m.Delta.Upgrade != nil && b.Kubelet != "" && inventory.MinorOf(b.Kubelet) == wanted && inventory.MinorOf(cluster.NodeFact(node).Kubelet) != wanted
}

func (m *Maintenance) notRecovered(ctx context.Context, node string, b *baseline, err error) error {
	missing := b.pending()
	blocked := blockedBy(ctx, m.Session, fmt.Errorf("the workloads of %s have not recovered: %w", node, err), "recovery_timeout", missing)
	if len(missing) == 0 { // an extended resource is missing
		blocked.hint += fmt.Sprintf("To continue anyway, first run:\nkubectl annotate node %s %s-", node, baselineAnnotation)
	}
	return blocked
}

// AwaitReplicas waits until the pods that are still on a node can stop without an unannounced outage.
func (m *Maintenance) AwaitReplicas(ctx context.Context, node string, r plan.Rollout, report func(string)) error {
	if r.Batch == nil {
		return nil
	}
	if err := awaitJobs(ctx, m.Session, node, report); err != nil {
		return err
	}
	return AwaitOtherPods(ctx, m.Session, node, r.Batch, report)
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
				running = fmt.Errorf("%s is still running in pod %s", name, pod.Name)
			}
		})
		return errors.Join(err, running)
	})
	if err != nil {
		return &Error{fmt.Errorf("the Jobs on %s have not finished: %w", node, err), "run the same command again to keep waiting. To interrupt Jobs, remove wait_for_jobs from the rollout block"}
	}
	return nil
}

// Topic begins each progress message about the user's workloads.
const Topic = "workloads: "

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
		if err == nil || isFinal(err) {
			return err
		}
		if last == nil || ctx.Err() == nil && err.Error() != last.Error() {
			last = err
			report(Topic + "waiting: " + err.Error())
		}
		select {
		case <-time.After(max(pollInterval, time.Since(began))): // a large cluster is polled less often
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), last)
		}
	}
}

// isFinal reports whether no further attempt of a wait can succeed.
func isFinal(err error) bool { return errors.Is(err, cluster.ErrNoKind) || errors.As(err, new(*Error)) }
