package provision

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/provision/batch"
)

// stepsPerHost limits the concurrent steps or batches on one host. It is below the limit of eight
// sessions per SSH connection. The remaining sessions are for state writes, health checks and the
// lock.
const stepsPerHost = 5

// dispatch starts ready nodes while slots are free. Nodes with the longest chain of dependents
// start first.
func (r *run) dispatch() {
	for r.ctx.Err() != nil && len(r.queue) > 0 {
		n := r.queue[0]
		r.queue = r.queue[1:]
		if n.staging && r.unstaged > 0 {
			r.staged(n, outcome{node: n, kind: Skipped})
		} else {
			r.skip(n) // may add to the queue
		}
	}
	slices.SortStableFunc(r.queue, func(a, b *graphNode) int { return cmp.Compare(b.height, a.height) })
	ready := map[hostBatch][]*graphNode{}
	for _, n := range r.queue {
		ready[n.hostBatch()] = append(ready[n.hostBatch()], n)
	}
	r.queue = slices.DeleteFunc(r.queue, func(n *graphNode) (started bool) {
		switch {
		case n.batch != nil: // already started with its batch
		case n.batchKind != unbatched && !r.isNext(n.hostBatch(), ready), !r.reserveSlot(n):
			return false
		case n.staging:
			r.start(n, r.stage)
		case n.batchKind == unbatched:
			r.start(n, r.runStep)
		default:
			r.startBatch(ready[n.hostBatch()])
		}
		return true
	})
}

// hostBatch identifies the batches of one kind on one host.
type hostBatch struct {
	host string
	kind batchKind
}

func (n *graphNode) hostBatch() hostBatch { return hostBatch{n.host(), n.batchKind} }

// isNext reports whether a batch may start on its host. See batchKind.
func (r *run) isNext(b hostBatch, ready map[hostBatch][]*graphNode) bool {
	for kind := batchDirectories; kind <= batchImages; kind++ {
		other := hostBatch{b.host, kind}
		if !b.kind.mayRunWith(kind) && (r.batches[other] > 0 || kind < b.kind && len(ready[other]) > 0) {
			return false
		}
	}
	return true
}

// startBatch starts a batch of steps that have the same host and batch kind. The whole batch uses
// the slot of its first step.
func (r *run) startBatch(steps []*graphNode) {
	key := steps[0].hostBatch()
	if key.kind == batchBinaries || key.kind == batchImages {
		steps = steps[:min(len(steps), uploadsPerBatch)]
	}
	r.batches[key] = len(steps)
	slices.SortFunc(steps, func(a, b *graphNode) int { return cmp.Compare(a.index, b.index) })
	for i, part := range batch.New(len(steps)) {
		n := steps[i]
		part.Repeatable = repeatable(n)
		n.slot, n.batch = true, part
		r.start(n, r.runStep)
	}
}

// reserveSlot reserves a slot for a step and reports whether the step may start.
//
// Gates (steps that only wait for a condition) need no slot. Rolling updates take no slot either:
// package rollout limits them, and they may wait for a step that needs a slot.
func (r *run) reserveSlot(n *graphNode) bool {
	if n.gate() {
		return true
	}
	place, parallelism := n.host(), r.executor.Fleet.Options.Parallelism
	if _, isHost := r.executor.Fleet.Machines[place]; !isHost {
		// Steps for many nodes may need to wait at the same time.
		if r.busy[place] >= max(parallelism, stepsPerHost) {
			return false
		}
	} else {
		if r.busy[place] >= stepsPerHost || r.total >= parallelism {
			return false
		}
		r.total++
	}
	r.busy[place]++
	n.slot = true
	return true
}

// releaseSlot frees a step's slot. A batch's slot is freed by its last step.
func (r *run) releaseSlot(n *graphNode) {
	if !n.slot {
		return
	}
	n.slot = false
	if n.batch != nil {
		if r.batches[n.hostBatch()]--; r.batches[n.hostBatch()] > 0 {
			return
		}
	}
	r.busy[n.host()]--
	if _, isHost := r.executor.Fleet.Machines[n.host()]; isHost {
		r.total--
	}
}
