// Package batch lets steps that begin together, each in a goroutine of its own, share one
// script, upload or call. Their code is written for one step: where it calls Together, they
// wait for each other.
package batch

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/kinstall/kinstall/plan/panics"
)

// batch has from each step what it waits for, or nil when it leaves.
type batch chan *request

// New begins a batch of so many steps, each of which must leave it in the end. Their jobs are
// done in this order.
func New(size int) []*Step {
	b, steps := make(batch, size), make([]*Step, size)
	for i := range steps {
		steps[i] = &Step{batch: b, index: i}
	}
	go b.serve(size)
	return steps
}

// Step is one step's part in a batch.
type Step struct {
	batch batch
	index int
	left  atomic.Bool
	// Repeatable says that its script is quick, prints nothing that is read, and may be run twice.
	Repeatable bool
}

// Leave has a step go on by itself: the others do not wait for it any more. It may be nil.
func (s *Step) Leave() {
	if s != nil && !s.left.Swap(true) {
		s.batch <- nil
	}
}

// Size is how many steps the batch began with, 1 for nil.
func (s *Step) Size() int {
	if s == nil {
		return 1
	}
	return cap(s.batch)
}

// batchKey is the key of a *Step in the context of its applier.
type batchKey struct{}

// With returns the context of a step; with nil, one for work that waits for no other step.
func With(ctx context.Context, s *Step) context.Context {
	return context.WithValue(ctx, batchKey{}, s)
}

// Of returns the step of a context, nil outside a batch or once it has left.
func Of(ctx context.Context) *Step {
	if s, _ := ctx.Value(batchKey{}).(*Step); s != nil && !s.left.Load() {
		return s
	}
	return nil
}

// request is a call of Together that waits.
type request struct {
	index int
	job   any
	// serve carries out those of the requests that have a job of the same type, and returns the rest.
	serve func([]*request) []*request
	done  chan error
}

// Together waits until every step of the batch has a job or has left, and then has one call
// of do carry out all jobs of this type, with the context of the first. Outside a batch, do
// gets this job alone. An error of do is that of all its jobs.
func Together[J any](ctx context.Context, job J, do func(context.Context, []J) error) error {
	s := Of(ctx)
	if s == nil {
		return do(ctx, []J{job})
	}
	own := &request{index: s.index, job: job, done: make(chan error, 1)}
	own.serve = func(waiting []*request) (rest []*request) {
		var jobs []J
		var served []*request
		for _, r := range waiting {
			if job, ok := r.job.(J); ok {
				jobs, served = append(jobs, job), append(served, r)
			} else {
				rest = append(rest, r)
			}
		}
		err := panics.Recover(func() error { return do(With(ctx, nil), jobs) })
		for _, r := range served {
			r.done <- err
		}
		return rest
	}
	s.batch <- own
	return <-own.done
}

// serve answers the requests of so many steps, until all have left.
func (b batch) serve(steps int) {
	for steps > 0 {
		var waiting []*request
		for range steps {
			if r := <-b; r != nil {
				waiting = append(waiting, r)
			}
		}
		slices.SortFunc(waiting, func(a, b *request) int { return cmp.Compare(a.index, b.index) })
		for steps = len(waiting); len(waiting) > 0; {
			waiting = waiting[0].serve(waiting)
		}
	}
}
