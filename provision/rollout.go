package provision

import (
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
)

// decide passes an event to the rollout state machine and executes the resulting commands.
func (r *run) decide(e rollout.Event) {
	for _, c := range r.machine.Step(e) {
		r.runRolloutCommand(c)
	}
}

func (r *run) runRolloutCommand(c rollout.Command) {
	n := r.members[c.Member]
	switch c.Kind {
	case rollout.Ask:
		r.runRolloutStage(n, rollout.Asked, r.precheckAndDrain)
	case rollout.Change:
		n.turn.drains = r.drainable(n.turn.member())
		r.runRolloutStage(n, rollout.Changed, r.changeMember)
	case rollout.See:
		r.runRolloutStage(n, rollout.Seen, r.waitHealthy)
	case rollout.RollBack:
		r.recordGroupFailure(n)
		r.runRolloutStage(n, rollout.RolledBack, r.rollBack)
	case rollout.Record:
		r.runRolloutStage(n, rollout.Recorded, r.record)
	default:
		if !n.turn.cordoned || c.Stands == rollout.Unrestored {
			r.endTurn(n, c)
			return
		}
		// This Kubernetes node is still cordoned, but its update ends early because the update
		// failed on another host or the run was interrupted. Uncordon the node first.
		r.running++
		r.executor.Fleet.Options.OnPanic.Go(func() {
			r.uncordon(n.turn)
			r.done <- outcome{node: n, end: &c}
		})
	}
}

// runRolloutStage runs one stage of a rolling update in a goroutine and sends the result to r.done.
func (r *run) runRolloutStage(n *graphNode, kind rollout.EventKind, do func(*turn) error) {
	r.running++
	go func() {
		err := panics.Recover(func() error { return do(n.turn) })
		e := rollout.Event{Kind: kind, Member: n.name(), Err: err}
		var untouched untouchedError
		if errors.As(err, &untouched) {
			e.Err, e.Untouched = untouched.error, true
		}
		r.done <- outcome{node: n, event: &e}
	}()
}

// endTurn finishes the rolling update of one service instance. It reports the result of each step
// in the update, and marks the graph node as done.
func (r *run) endTurn(n *graphNode, c rollout.Command) {
	member := n.turn.member()
	kind, err := Finished, c.Err
	parts := Finished
	switch c.Kind {
	case rollout.Skipped:
		kind, parts = Skipped, Skipped
		switch {
		case err != nil:
			group := member.Step.Rollout.Group
			err = &GroupStoppedError{Group: group, By: r.stoppedBy[plan.ProgramTitle(group)], cause: err}
		case n.stageErr != nil:
			kind, err = Failed, n.stageErr
		}
	case rollout.Failed:
		r.recordGroupFailure(n)
		kind, parts = Failed, Skipped
		switch c.Stands {
		case rollout.PutBack:
			parts = RolledBack
			err = &RolledBackError{Cause: err, Unchecked: n.turn.before.Omitted(*member.Step.Rollout)}
		case rollout.Unrecorded:
			parts = Finished
		case rollout.Unrestored:
			parts = RolledBack
		}
		err = failedStep(member, err)
		if r.firstErr == nil {
			r.firstErr = err
		}
	}
	elapsed := time.Duration(0)
	if !n.begun.IsZero() {
		elapsed = time.Since(n.begun)
	}
	for _, item := range n.items {
		result := Result{Item: item, Kind: parts, Elapsed: elapsed, Turn: member.Step.ID()}
		if item.Step.ID() == member.Step.ID() {
			result.Kind, result.Err = kind, err
		} else if item.Change.Action == resource.NoOp {
			continue // the item needed no change, because an earlier run already wrote it
		}
		r.report.Results = append(r.report.Results, result)
		r.executor.emit(Event{Kind: result.Kind, Item: item, Err: result.Err, Elapsed: elapsed})
	}
	for _, item := range n.items {
		r.executor.session.ForgetPendingRecord(item.Step.ID())
	}
	r.settle(n, kind == Finished)
}

// recordGroupFailure remembers n as the step that stopped the rolling update of its component,
// unless another step failed first. The errors of the skipped steps refer to that step.
func (r *run) recordGroupFailure(n *graphNode) {
	program := plan.ProgramTitle(n.turnPlan.Group)
	if r.stoppedBy[program] == "" {
		r.stoppedBy[program] = n.item().Step.ID()
	}
}

// untouchedError marks a failure that left the host unchanged.
type untouchedError struct{ error }

func (e untouchedError) Unwrap() error { return e.error }

// GroupStoppedError reports that a rolling update skipped an instance of a service, because the
// update had already failed on another instance.
type GroupStoppedError struct {
	Group string
	By    plan.StepID // the step whose failure stopped the rolling update
	cause error
}

func (e *GroupStoppedError) Error() string {
	return fmt.Sprintf("not started, because an earlier change to %s failed", plan.ProgramTitle(e.Group))
}

func (e *GroupStoppedError) Unwrap() error { return e.cause }

// RolledBackError reports that a change failed and was rolled back, and that the previous version
// runs.
type RolledBackError struct {
	Cause error
	// Unchecked describes the health checks that the previous version did not pass before the change.
	// The rollback omits them. If there are none, the previous version is healthy.
	Unchecked string
}

func (e *RolledBackError) Error() string {
	if e.Unchecked != "" {
		return e.Cause.Error() + "; the change was rolled back, and the previous version runs, but it failed this check before the change: " + e.Unchecked
	}
	return e.Cause.Error() + "; the change was rolled back, and the previous version is healthy"
}

func (e *RolledBackError) Unwrap() error { return e.Cause }
