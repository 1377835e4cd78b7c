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

// task holds everything that is needed to apply one step of the delta.
type task struct {
	executor *Executor
	machine  *fleet.Machine // nil for local steps and Kubernetes API steps
	item     plan.Item
	report   func(text string) // reports progress to the user
	staged   string            // path of the already transferred artifact on the host, or ""
	batch    *batch.Step       // nil for an unbatched step or a rolling update
	recorded bool              // the step's script has already updated the host's state
	started  bool              // a process was started and still needs its health check
}

// The method facts returns the facts of the task's host at plan time.
func (t *task) facts() fact.Set { return t.executor.facts(t.item.Step.Host) }

// label names a task in errors and on the screen: "create file:/etc/etcd.env".
func (t *task) label() string { return label(t.item) }

func label(item plan.Item) string {
	return fmt.Sprintf("%s %s", item.Change.Action, item.Step.Resource.ID())
}

// resourceAs returns the task's resource as its concrete type.
func resourceAs[R resource.Resource](t *task) (R, error) {
	r, ok := t.item.Step.Resource.(R)
	if !ok {
		return r, fmt.Errorf("%s: unexpected resource type %T", t.label(), t.item.Step.Resource)
	}
	return r, nil
}

// newTask returns the task of an item, connected to its host.
func (e *Executor) newTask(ctx context.Context, item plan.Item) (*task, error) {
	t := &task{executor: e, item: item, report: func(text string) { e.emit(Event{Kind: Progress, Item: item, Text: text}) }}
	switch item.Step.Host {
	case plan.Operator:
		return t, nil
	case plan.Cluster:
		return t, e.Fleet.MayChangeCluster()
	}
	m, err := e.Fleet.Connect(ctx, item.Step.Host)
	t.machine = m
	if err == nil {
		err = e.saveOriginals(ctx, m)
	}
	return t, err
}

// perform applies the task's resource and returns the record for the host's state.
func (t *task) perform(ctx context.Context) (fact.Record, error) {
	r := t.item.Step.Resource
	kind := r.ID().Kind()
	apply := appliers[kind]
	if _, orphan := r.(resource.Orphan); orphan {
		apply = removers[kind]
	}
	if apply == nil {
		return fact.Record{}, fmt.Errorf("no applier can %s a resource of kind %s", t.item.Change.Action, kind)
	}
	var record fact.Record
	err := t.revertible(ctx, func(ctx context.Context) (err error) {
		ctx, cancel := t.withStepTimeout(ctx)
		defer cancel()
		record, err = apply(batch.With(ctx, t.batch), t)
		if t.item.RevertsItself() {
			// This step will now wait for the other steps in its rollback session. Leave the batch
			// first, or those steps could wait for this step in the batch and deadlock.
			t.batch.Leave()
		}
		return err
	})
	return record, err
}

// applyAndRecord applies the task's resource and records it in the host's state.
func (t *task) applyAndRecord(ctx context.Context) error {
	if t.item.Change.Action == resource.Verify && t.item.Step.Rollout == nil {
		return nil // nothing to do: a later step that depends on this step runs the health check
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

// start applies a step outside a rolling update. If the step starts a process, the returned record
// marks that process as not yet verified. The health check that verifies it runs at the end of this
// run, or in the next run.
func (t *task) start(ctx context.Context) (fact.Record, error) {
	if t.item.Change.Action == resource.Verify {
		// Verify later: the process's health may depend on steps that have not run yet.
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

// diffAgain compares a resource with the host now, for a step whose comparison the plan deferred
// until its dependencies had run. It stores the new change in the task, and reports whether the
// resource needs a change.
func (t *task) diffAgain(ctx context.Context) (bool, error) {
	r := t.item.Step.Resource
	facts, _, err := t.machine.Ask(ctx, r.Queries())
	if err != nil {
		return false, err
	}
	// Compare with the current state records, which include the results of the steps that have run
	// since the plan.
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

// inputDigests returns the current digest of each input of a service, such as its binary and
// configuration files. The plan knows most digests. For generated content, such as a certificate,
// the digest comes from the state record of the step that wrote the file, so that step must already
// have run.
func (t *task) inputDigests(inputs []resource.Input) (map[string]string, error) {
	digests := map[string]string{}
	var missing []error
	for _, input := range inputs {
		id := input.ID()
		if digest, known := input.InputDigest(t.facts()); known {
			digests[string(id)] = digest
			continue
		}
		digest, applied := t.executor.latestRecord(t.item.Step.Host, id).Files[id.Name()]
		if !applied {
			missing = append(missing, fmt.Errorf("%s: its input %s was not applied", t.label(), id))
			continue
		}
		digests[string(id)] = digest
	}
	return digests, errors.Join(missing...)
}

// stepError prefixes an error with the names of its host and step. It does not repeat these names
// if the error already starts with them, as errors from package ssh do.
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

// withStepTimeout applies the step timeout to ctx.
func (t *task) withStepTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if t.machine == nil || t.item.Step.Resource.ID().Kind() == resource.KindReboot {
		return context.WithCancel(ctx) // local steps, API steps and the parts of a reboot have their own timeouts
	}
	limit := t.executor.Fleet.Options.Deadlines.OfStep(t.item.Step.Resource.ID().Kind())
	if kind := t.item.Step.Resource.ID().Kind(); kind == resource.KindArtifact || kind == resource.KindImage {
		// The files of a batch share one upload, so this file may have to wait for all the others.
		limit *= time.Duration(t.batch.Size())
	}
	return ssh.WithTimeout(ctx, t.machine.Host.Name, t.label(), limit)
}
