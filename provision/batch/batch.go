// Package batch lets concurrent steps share one script, upload or call. Each step runs in its own
// goroutine and is written as if it ran alone. The steps wait for each other when they call
// Together.
package batch

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/kinstall/kinstall/plan/panics"
)

// batch is the channel on which the steps of one batch send their requests. A step sends nil when
// it leaves the batch.
type batch chan *request

// New starts a batch and returns a handle for each of its steps. Every step must eventually call
// Leave, or the other steps wait forever. Together orders the jobs of the steps in the same way as
// the returned slice.
func New(size int) []*Step {
	b, steps := make(batch, size), make([]*Step, size)
	for i := range steps {
		steps[i] = &Step{batch: b, index: i}
	}
	go b.serve(size)
	return steps
}

// Step represents one step in a batch. Pass it to With, so that Together can find the batch in the
// context.
type Step struct {
	batch batch
	index int
	left  atomic.Bool
	// Repeatable means that the step's script may be run again alone if the batch's shared script
	// fails. Such a script is quick, is safe to run twice, and has no output that the caller reads.
	Repeatable bool
}

// Leave removes a step from its batch, so that the remaining steps stop waiting for it. s may be
// nil.
func (s *Step) Leave() {
	if s != nil && !s.left.Swap(true) {
		s.batch <- nil
	}
}

// Size returns the initial number of steps in the batch, or 1 if s is nil.
func (s *Step) Size() int {
	if s == nil {
		return 1
	}
	return cap(s.batch)
}

// batchKey is the context key of a *Step.
type batchKey struct{}

// With returns a context that carries s. If s is nil, Together runs a job with that context
// immediately, outside any batch.
func With(ctx context.Context, s *Step) context.Context {
	return context.WithValue(ctx, batchKey{}, s)
}

// Of returns the step in ctx. It returns nil outside a batch, or after the step has left.
func Of(ctx context.Context) *Step {
	if s, _ := ctx.Value(batchKey{}).(*Step); s != nil && !s.left.Load() {
		return s
	}
	return nil
}

// request is a pending call of Together.
type request struct {
	index int
	job   any
	// The callback serve takes all waiting requests, and runs those whose job has the same type as
	// this request's job. It returns the remaining requests.
	serve func([]*request) []*request
	done  chan error
}

// Together runs a job together with the jobs of the other steps in the batch. It waits until every
// step has submitted a job or called Leave. It then calls the given function once, with all jobs of
// type J and with the context of the first job. Each step that submitted one of these jobs receives
// the function's error.
//
// Outside a batch, Together calls the function immediately with this job alone.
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

// serve answers requests until all steps have called Leave.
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
