package provision

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
)

// batchKind says which steps of a host are carried out together: by one script, one upload,
// one call of the package manager.
type batchKind int

// A host does one batch at a time, with all steps that are ready for it: that of the first
// of these kinds which has any. Binaries take long, and only programs and images wait for them.
const (
	unbatched batchKind = iota // a step by itself, at any time
	batchDirectories
	batchBinaries
	batchPackages
	batchRevertible // the host is reached over a new connection once for all of them
	batchFiles
	batchPrograms
	batchImages
)

// uploadsPerBatch bounds how many large files lie on a host unused, see checkRoom.
const uploadsPerBatch = 8

// beside reports whether a batch of this kind may begin while one of the other runs on its host.
func (k batchKind) beside(other batchKind) bool {
	if k == batchBinaries {
		return other > batchBinaries && other < batchPrograms
	}
	return other == batchBinaries && k < batchPrograms
}

// batchKindOf is the kind of a node's batch. Turns have none: their rollout orders them.
func batchKindOf(n *graphNode) batchKind {
	item := n.item()
	switch {
	case n.turnPlan != nil:
		return unbatched
	case item.RevertsItself():
		return batchRevertible
	}
	switch r := item.Step.Resource.(type) {
	case resource.Directory:
		if r.Unit == "" { // else its program is stopped, and all its files get an owner
			return batchDirectories
		}
	case resource.Module:
		return batchDirectories
	case resource.Artifact:
		return batchBinaries
	case resource.Package:
		return batchPackages
	case resource.File, resource.AuthorityFile, resource.Certificate, resource.Block:
		return batchFiles
	case resource.RotatedCertificate:
		if r.Join == nil && len(item.Change.Reasons) == 0 { // else it waits for a token, or restarts its kubelet
			return batchFiles
		}
	case resource.Unit:
		return batchPrograms
	case resource.StaticPod:
		if item.Change.Action == resource.Create { // else the pod before is waited for
			return batchPrograms
		}
	case resource.Image:
		return batchImages
	}
	return unbatched
}

// repeatable reports whether the script of a node in a batch is quick, prints nothing that is
// read, and may be run twice.
func repeatable(n *graphNode) bool {
	switch n.item().Step.Resource.(type) {
	case resource.Sysctl, resource.FirewallRule, resource.Route, resource.StaticRoutes:
		return true
	}
	return n.batchKind == batchDirectories || n.batchKind == batchFiles
}

// batch is steps that have begun together, each in a goroutine of its own. Their appliers are
// written for one step; where they call together, they wait for each other.
// Each step sends what it waits for, or nil when it leaves.
type batch chan *request

// batchStep is one step's part in a batch.
type batchStep struct {
	batch      batch
	index      int // of its node: jobs are done in the order of the plan
	repeatable bool
	leaving    sync.Once
}

// leave says that the others are not to wait for this step any more. It may be nil.
func (s *batchStep) leave() {
	if s != nil {
		s.leaving.Do(func() { s.batch <- nil })
	}
}

// batchKey is the key of a *batchStep in the context of its applier.
type batchKey struct{}

func inBatch(ctx context.Context, s *batchStep) context.Context {
	return context.WithValue(ctx, batchKey{}, s)
}

func batchStepOf(ctx context.Context) *batchStep {
	s, _ := ctx.Value(batchKey{}).(*batchStep)
	return s
}

// request is a call of together that waits.
type request struct {
	index int
	job   any
	// serve carries out those of the requests that have a job of the same type, and returns the rest.
	serve func([]*request) []*request
	done  chan error
}

// together waits until every step of the batch has a job or has left, and then has one call
// of do carry out all jobs of this type, with the context of the first. Outside a batch, do
// gets this job alone. An error of do is that of all its jobs.
func together[J any](ctx context.Context, job J, do func(context.Context, []J) error) error {
	s := batchStepOf(ctx)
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
		err := panics.Recover(func() error { return do(inBatch(ctx, nil), jobs) })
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
