package provision

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
	"github.com/kinstall/kinstall/provision/fleet"
)

// run is one execution of a delta's graph. Its fields belong to the goroutine
// of execute; steps run in goroutines of their own and hand over an outcome.
type run struct {
	executor *Executor
	ctx      context.Context // no step begins once it has ended
	work     context.Context // of steps under way; it does not end

	nodes   []*graphNode
	machine *rollout.Machine // decides on turns
	members map[string]*graphNode
	// stoppedBy is the member whose failure stopped the groups of a program.
	stoppedBy map[string]plan.StepID
	changes   map[plan.StepID]bool // steps that this run is still to change
	queue     []*graphNode         // ready to start, as soon as there is a slot
	busy      map[string]int       // slots taken, by place
	batches   map[hostBatch]int    // steps under way
	total     int                  // slots taken on all hosts

	unstaged   int  // of stageFirst, turns whose large files are not on their hosts yet
	incomplete bool // some can't be brought there

	started  startedItems
	done     chan outcome
	running  int
	left     int // nodes not settled
	report   *Report
	firstErr error
}

// outcome is how a step, or a part of a turn, ended.
type outcome struct {
	node    *graphNode
	event   *rollout.Event   // of a turn; the rest is then empty
	end     *rollout.Command // of a turn that has taken back what it had begun; the rest is then empty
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
			members = append(members, rollout.Member{Name: n.name(), Group: t.Group, Down: t.Down, Unchanged: t.Unchanged, Inconclusive: t.Inconclusive})
		}
	}
	groups := plan.Groups(delta.Plan.Inventory)
	for i := range groups {
		groups[i].AtOnce = min(groups[i].AtOnce, e.Fleet.Options.Parallelism)
	}
	r.machine = rollout.New(groups, members)
	return r
}

// execute runs the graph to its end.
func (r *run) execute() (*Report, error) {
	begin := time.Now()
	r.executor.rememberHosts(r.work)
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
			if interrupt != nil && r.ctx.Err() != nil { // perhaps it ended because of that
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
	r.seeStarted()
	if err := r.executor.flush(r.work, slices.Sorted(maps.Keys(r.executor.progress))); r.firstErr == nil {
		r.firstErr = err
	}
	r.report.Elapsed = time.Since(begin)
	r.report.Connections, r.report.Execs = r.executor.Fleet.Counts()
	return r.report, r.verdict()
}

// verdict is the error that says how the run went.
func (r *run) verdict() error {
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
		return fmt.Errorf("%d steps were not begun: they wait for steps on hosts that could not be reached", skipped)
	case r.left != 0:
		return fmt.Errorf("%d steps were never reached: the plan's graph has a cycle", r.left)
	}
	return nil
}

// ready takes a node whose predecessors are all settled a step further.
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

// settle is called when a node is done with, and moves on what waited only
// for it.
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

// skip ends a node that was not begun.
func (r *run) skip(n *graphNode) {
	if n.turn != nil {
		r.decide(rollout.Event{Kind: rollout.Blocked, Member: n.name()})
		return
	}
	r.report.Results = append(r.report.Results, Result{Item: n.item(), Kind: Skipped})
	r.executor.tell(Event{Kind: Skipped, Item: n.item()})
	r.settle(n, false)
}

// start runs a step's work in a goroutine of its own.
func (r *run) start(n *graphNode, work func(*graphNode) error) {
	r.running++
	go func() {
		begin := time.Now()
		o := outcome{node: n, kind: Finished, err: panics.Recover(func() error { return work(n) })}
		o.elapsed = time.Since(begin)
		if o.err != nil {
			o.kind = Failed
		}
		r.done <- o
	}()
}

// finish takes in how a step, or a part of a turn, ended.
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
	r.release(n)
	if o.kind == Failed && r.firstErr == nil {
		r.firstErr = o.err
	}
	if n.staging {
		r.staged(n, o)
		return
	}
	r.report.Results = append(r.report.Results, Result{Item: n.item(), Kind: o.kind, Err: o.err, Elapsed: o.elapsed})
	r.executor.tell(Event{Kind: o.kind, Item: n.item(), Err: o.err, Elapsed: o.elapsed})
	r.settle(n, o.kind == Finished)
}

// carryOut does a step's work. It runs in the step's goroutine.
func (r *run) carryOut(n *graphNode) error {
	item := n.item()
	defer n.batch.Leave()
	r.executor.tell(Event{Kind: Started, Item: item})
	task, err := r.executor.begin(r.work, item)
	if err == nil {
		task.batch = n.batch
		err = task.carryOut(r.work)
	}
	if err == nil && task.started {
		r.started.add(item)
	}
	return failedStep(item, err)
}
