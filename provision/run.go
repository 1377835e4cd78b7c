package provision

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
	"github.com/kinstall/kinstall/provision/fleet"
)

// run holds the state of one Apply while it executes the dependency graph. The fields
// need no mutex, because only the goroutine that calls [run.execute] uses them. Each step runs in
// its own goroutine and sends its outcome to the done channel.
type run struct {
	executor *Executor
	ctx      context.Context // canceled when the run is interrupted; no step starts after that
	work     context.Context // context of running steps; never canceled, so that they can finish after an interrupt

	nodes   []*graphNode
	machine *rollout.Machine // decides the order of rolling updates
	members map[string]*graphNode
	// stoppedBy maps the name of a component, such as etcd, to the step whose failure stopped the
	// component's rolling update.
	stoppedBy map[string]plan.StepID
	changes   map[plan.StepID]bool // steps with a pending change
	queue     []*graphNode         // nodes that are ready, but wait because of the concurrency limits
	busy      map[string]int       // number of running steps on each host; a batch counts as one
	batches   map[hostBatch]int    // number of running steps in each batch
	total     int                  // number of running steps on all hosts; a batch counts as one

	unstaged   int  // number of file transfers that stageFirst queued and that have not ended
	incomplete bool // a file transfer that stageFirst queued has failed or was skipped

	started  startedItems
	done     chan outcome
	running  int
	left     int // number of nodes that are not done yet
	report   *Report
	firstErr error
}

// outcome is the result of a step, or of one stage of a rolling update.
type outcome struct {
	node    *graphNode
	event   *rollout.Event   // result of a rolling update stage; if set, the fields below are unused
	end     *rollout.Command // ends a rolling update after its node was uncordoned; if set, the fields below are unused
	kind    EventKind        // Finished, Failed or Skipped
	err     error
	elapsed time.Duration
}

func newRun(ctx context.Context, e *Executor) *run {
	delta := e.delta
	r := &run{
		executor: e, ctx: ctx, work: context.WithoutCancel(ctx),
		nodes: buildGraph(delta), members: map[string]*graphNode{}, stoppedBy: map[string]plan.StepID{}, changes: map[plan.StepID]bool{}, busy: map[string]int{}, batches: map[hostBatch]int{},
		done: make(chan outcome), report: &Report{},
	}
	r.left = len(r.nodes)
	e.progress = map[string]*hostProgress{}
	var members []rollout.Member
	for _, n := range r.nodes {
		host := n.host()
		if e.progress[host] == nil {
			e.progress[host] = &hostProgress{}
		}
		for _, item := range n.items {
			if item.Change.Action != resource.NoOp {
				e.progress[host].total++
				r.changes[item.Step.ID()] = true
			}
		}
		if t := n.turnPlan; t != nil {
			n.turn, n.stages = &turn{node: n}, stages(n)
			r.members[n.name()] = n
			members = append(members, rollout.Member{Name: n.name(), Group: t.Group, Down: t.Down, Unchanged: t.Unchanged, Inconclusive: t.Inconclusive, Batch: t.Batch})
		}
	}
	groups := plan.Groups(delta.Plan.Inventory)
	for i := range groups {
		groups[i].AtOnce = min(groups[i].AtOnce, e.Fleet.Options.Parallelism)
		groups[i].Most = e.Fleet.Options.Parallelism
	}
	r.machine = rollout.New(groups, members)
	return r
}

// execute runs the graph to its end.
func (r *run) execute() (*Report, error) {
	begin := time.Now()
	r.executor.recordHostList(r.work)
	if r.executor.delta.Upgrade != nil {
		r.stageFirst()
	}
	var first []*graphNode
	for _, n := range r.nodes {
		if n.waiting == 0 {
			first = append(first, n)
		}
	}
	for _, n := range first {
		r.ready(n)
	}
	r.dispatch()
	interrupt := r.ctx.Done()
	for r.running > 0 {
		select {
		case o := <-r.done:
			r.running--
			// Handle an interrupt before the outcome, because the interrupt may have caused it.
			if interrupt != nil && r.ctx.Err() != nil {
				interrupt = nil
				r.decide(rollout.Event{Kind: rollout.Stop})
			}
			r.finish(o)
		case <-interrupt:
			interrupt = nil
			r.decide(rollout.Event{Kind: rollout.Stop})
		}
		r.dispatch()
	}
	r.verifyStarted()
	if err := r.executor.flush(r.work, slices.Sorted(maps.Keys(r.executor.progress))); r.firstErr == nil {
		r.firstErr = err
	}
	r.verifyControllers()
	r.report.Elapsed = time.Since(begin)
	r.report.Connections, r.report.Execs = r.executor.Fleet.Counts()
	return r.report, r.overallError()
}

// overallError returns the overall error of the run.
func (r *run) overallError() error {
	skipped := r.report.Count(Skipped)
	var failed error
	if r.firstErr != nil {
		failed = &FailedError{Failed: r.report.Count(Failed), Skipped: skipped, First: r.firstErr}
	}
	var lost *fleet.LockLostError
	switch {
	case errors.As(context.Cause(r.ctx), &lost) && skipped > 0:
		if failed != nil {
			return fmt.Errorf("%w; %w", lost, failed)
		}
		return lost
	case r.ctx.Err() != nil && skipped > 0:
		r.report.Interrupted = true
	}
	switch {
	case failed != nil:
		return failed
	case r.report.Interrupted:
		return ErrInterrupted
	case skipped > 0:
		return fmt.Errorf("%s on steps on hosts that could not be reached", english.Agree(skipped, "step was not started: it depends", "steps were not started: they depend"))
	case r.left != 0:
		return fmt.Errorf("%d steps were never reached: the plan's graph has a cycle", r.left)
	}
	return nil
}

// ready handles a graph node whose predecessors are all done. A node without changes is
// finished at once. Any other node is skipped, queued, or passed to the state machine for rolling
// updates.
func (r *run) ready(n *graphNode) {
	switch {
	case n.turn == nil && n.item().Change.Action == resource.NoOp:
		if !n.skipped && r.ctx.Err() == nil {
			r.executor.adopt(n.item())
		}
		r.settle(n, !n.skipped)
	case n.skipped || r.ctx.Err() != nil:
		r.skip(n)
	case n.turn != nil && n.stages:
		n.staging = true
		r.queue = append(r.queue, n)
	case n.turn != nil:
		r.decide(rollout.Event{Kind: rollout.Ready, Member: n.name()})
	default:
		r.queue = append(r.queue, n)
	}
}

// settle marks a graph node as done. If the node did not succeed (ok is false), the nodes that need
// it are marked as skipped. Each dependent node that has no other unfinished predecessor becomes
// ready.
func (r *run) settle(n *graphNode, ok bool) {
	r.left--
	if ok {
		for _, item := range n.items {
			delete(r.changes, item.Step.ID())
		}
	}
	for _, next := range n.next {
		next.skipped = next.skipped || !ok && next.needs(n)
		if next.waiting--; next.waiting == 0 {
			r.ready(next)
		}
	}
}

// skip reports a graph node as skipped without running it.
func (r *run) skip(n *graphNode) {
	if n.turn != nil {
		r.decide(rollout.Event{Kind: rollout.Blocked, Member: n.name()})
		return
	}
	r.report.Results = append(r.report.Results, Result{Item: n.item(), Kind: Skipped})
	r.executor.emit(Event{Kind: Skipped, Item: n.item()})
	r.settle(n, false)
}

// start calls the given function in a new goroutine and sends the outcome to r.done.
func (r *run) start(n *graphNode, work func(*graphNode) error) {
	r.running++
	go func() {
		begin := time.Now()
		o := outcome{node: n, kind: Finished, err: panics.Recover(func() error { return work(n) })}
		o.elapsed = time.Since(begin)
		if errors.Is(o.err, ErrInterrupted) && !n.staging { // an interrupted wait counts as skipped, not as failed; see untilStopped
			o.kind, o.err = Skipped, nil
		} else if o.err != nil {
			o.kind = Failed
		}
		r.done <- o
	}()
}

// finish handles the outcome that a goroutine has sent. For an ordinary step, it reports the result
// and marks the step's graph node as done. An outcome that belongs to a rolling update advances
// that update.
func (r *run) finish(o outcome) {
	n := o.node
	switch {
	case o.event != nil:
		r.decide(*o.event)
		return
	case o.end != nil:
		r.endTurn(n, *o.end)
		return
	}
	r.releaseSlot(n)
	if o.kind == Failed && r.firstErr == nil {
		r.firstErr = o.err
	}
	if n.staging {
		r.staged(n, o)
		return
	}
	r.report.Results = append(r.report.Results, Result{Item: n.item(), Kind: o.kind, Err: o.err, Elapsed: o.elapsed})
	r.executor.emit(Event{Kind: o.kind, Item: n.item(), Err: o.err, Elapsed: o.elapsed})
	r.settle(n, o.kind == Finished)
}

// runStep does a step's work. It runs in the step's goroutine.
func (r *run) runStep(n *graphNode) error {
	item := n.item()
	defer n.batch.Leave()
	r.executor.emit(Event{Kind: Started, Item: item})
	task, err := r.executor.newTask(r.work, item)
	if err == nil {
		task.Batch = n.batch
		err = task.applyAndRecord(r.work)
	}
	if err == nil && task.started {
		r.started.add(item)
	}
	return failedStep(item, err)
}
