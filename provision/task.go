package provision

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// task is one item being carried out.
type task struct {
	executor *Executor
	machine  *fleet.Machine // nil for steps of the operator and of the cluster's API
	item     plan.Item
	report   func(text string) // tells the user how far it is
	staged   string            // where an artifact's file lies on the host already; "" if it does not
	batch    *batch.Step       // nil for a step by itself, or in a member's turn
	recorded bool              // the host's state has what is to be remembered of it
	started  bool              // a process was started that is not seen to work yet
}

// facts are those that the plan was made of, of the task's host.
func (t *task) facts() fact.Set { return t.executor.facts(t.item.Step.Host) }

// label names a task in errors and on the screen: "create file:/etc/etcd.env".
func (t *task) label() string { return label(t.item) }

func label(item plan.Item) string {
	return fmt.Sprintf("%s %s", item.Change.Action, item.Step.Resource.ID())
}

// wanted returns the task's resource as the type that its kind has.
func wanted[R resource.Resource](t *task) (R, error) {
	r, ok := t.item.Step.Resource.(R)
	if !ok {
		return r, fmt.Errorf("%s: the step holds a %T", t.label(), t.item.Step.Resource)
	}
	return r, nil
}

// begin returns the task of an item, connected to its host.
func (e *Executor) begin(ctx context.Context, item plan.Item) (*task, error) {
	t := &task{executor: e, item: item, report: func(text string) { e.tell(Event{Kind: Progress, Item: item, Text: text}) }}
	switch item.Step.Host {
	case plan.Operator:
		return t, nil
	case plan.Cluster:
		return t, e.Fleet.MayChangeCluster()
	}
	m, err := e.Fleet.Connect(ctx, item.Step.Host)
	t.machine = m
	if err == nil {
		err = e.noteOriginals(ctx, m)
	}
	return t, err
}

// perform makes the task's resource as it should be, and returns what the
// state of its host is to remember of that.
func (t *task) perform(ctx context.Context) (fact.Record, error) {
	r := t.item.Step.Resource
	kind := r.ID().Kind()
	apply := appliers[kind]
	if _, orphan := r.(resource.Orphan); orphan {
		apply = removers[kind]
	}
	if apply == nil {
		return fact.Record{}, fmt.Errorf("nothing knows how to %s a %s", t.item.Change.Action, kind)
	}
	var record fact.Record
	err := t.revertible(ctx, func(ctx context.Context) (err error) {
		ctx, cancel := t.limited(ctx)
		defer cancel()
		record, err = apply(batch.With(ctx, t.batch), t)
		if t.item.RevertsItself() { // it waits for the others to confirm, so they must not wait for it
			t.batch.Leave()
		}
		return err
	})
	return record, err
}

// carryOut makes the task's resource as it should be and records that.
func (t *task) carryOut(ctx context.Context) error {
	if t.item.Change.Action == resource.Verify && t.item.Step.Rollout == nil {
		return nil // the gate that waits for it sees to that
	}
	r := t.item.Step.Resource
	kind := r.ID().Kind()
	_, orphan := r.(resource.Orphan)
	if t.machine != nil && t.item.Change.Action == resource.Deferred {
		changes, err := t.diffAgain(ctx)
		if err != nil || !changes {
			return err
		}
	}
	record, err := t.start(ctx)
	if err != nil {
		return err
	}
	if t.machine == nil {
		t.item.Change.Record = record
		t.executor.adopt(t.item)
		return nil
	}
	switch {
	case orphan:
		t.machine.State.Remove(r.ID())
	case !record.Empty():
		t.machine.State.Put(r.ID(), record)
	}
	if d, _ := resource.Describe(kind); d.RecordAtOnce && !t.recorded {
		return batch.Together(batch.With(ctx, t.batch), t, func(ctx context.Context, _ []*task) error { return t.machine.Flush(ctx) })
	}
	return nil
}

// start performs a step that has no turn. What it starts is marked as not seen
// to work yet: the end of the run looks, or the next run does.
func (t *task) start(ctx context.Context) (fact.Record, error) {
	if t.item.Change.Action == resource.Verify {
		// Not now: how it works may depend on what is still to come.
		record := t.item.Change.Record
		t.started, record.Unproven = true, true
		return record, nil
	}
	record, err := t.perform(ctx)
	_, process := processOf(t.item)
	t.started = process && t.item.Step.Rollout != nil && !record.Empty()
	record.Unproven = t.started
	return record, err
}

// diffAgain observes a deferred resource now that what it waited for is
// there, and reports whether anything is to be done.
func (t *task) diffAgain(ctx context.Context) (bool, error) {
	r := t.item.Step.Resource
	facts, _, err := t.machine.Ask(ctx, r.Queries())
	if err != nil {
		return false, err
	}
	// Records made since the plan count as well.
	facts.Host.State = t.machine.State.Snapshot()
	change, err := r.Diff(facts)
	if err != nil {
		return false, err
	}
	t.item.Change = &change
	if !change.Changes() {
		t.executor.adopt(t.item)
		return false, nil
	}
	return true, nil
}

// inputDigests returns the digest each input has now that all of them are as
// desired: known from the start, or recorded when it was applied.
func (t *task) inputDigests(inputs []resource.Input) (map[string]string, error) {
	digests := map[string]string{}
	var missing []error
	for _, input := range inputs {
		id := input.ID()
		if digest, known := input.InputDigest(t.facts()); known {
			digests[string(id)] = digest
			continue
		}
		digest, applied := t.executor.latest(t.item.Step.Host, id).Files[id.Name()]
		if !applied {
			missing = append(missing, fmt.Errorf("%s: its input %s was not applied", t.label(), id))
			continue
		}
		digests[string(id)] = digest
	}
	return digests, errors.Join(missing...)
}

// stepError says where an error occurred and in which step, once: what comes
// from package ssh names the host, and often the step, itself.
type stepError struct {
	host, label string
	err         error
}

func (e *stepError) Error() string {
	text := strings.TrimPrefix(e.err.Error(), e.host+": ")
	return e.host + ": " + e.label + ": " + strings.TrimPrefix(text, e.label+": ")
}

func (e *stepError) Unwrap() error { return e.err }

func failedStep(item plan.Item, err error) error {
	if err == nil {
		return nil
	}
	return &stepError{item.Step.Host, label(item), err}
}

// limited bounds a task on its host.
func (t *task) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if t.machine == nil {
		return context.WithCancel(ctx) // the cluster's API and the operator's machine have times of their own
	}
	limit := t.executor.Fleet.Options.Deadlines.OfStep(t.item.Step.Resource.ID().Kind())
	if kind := t.item.Step.Resource.ID().Kind(); kind == resource.KindArtifact || kind == resource.KindImage {
		limit *= time.Duration(t.batch.Size()) // its file may be the last of one upload
	}
	return ssh.WithTimeout(ctx, t.machine.Host.Name, t.label(), limit)
}
