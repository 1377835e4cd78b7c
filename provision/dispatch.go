package provision

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/provision/batch"
)

// stepsPerHost limits the concurrent steps or batches on one host. Each of them needs an SSH
// session, and a connection allows eight sessions. The remaining sessions stay free for writing the
// state file, for health checks and for the host's lock.
const stepsPerHost = 5

// dispatch starts as many steps from the queue as the concurrency limits allow (see reserveSlot).
// Steps with the longest chain of dependent steps start first. If the run has been interrupted,
// dispatch skips all queued steps.
func (r *run) dispatch() {
	for r.ctx.Err() != nil && len(r.queue) > 0 {
		n := r.queue[0]
		r.queue = r.queue[1:]
		if n.staging && r.unstaged > 0 {
			r.staged(n, outcome{node: n, kind: Skipped})
		} else {
			r.skip(n) // skipping can add the node's dependents to the queue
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

// isNext reports whether batch b may start on its host now. It must wait while a conflicting batch
// is running on that host, or while a conflicting batch with a higher priority is ready to start.
// See batchKind.mayRunWith.
func (r *run) isNext(b hostBatch, ready map[hostBatch][]*graphNode) bool {
	for kind := batchDirectories; kind <= batchImages; kind++ {
		other := hostBatch{b.host, kind}
		if !b.kind.mayRunWith(kind) && (r.batches[other] > 0 || kind < b.kind && len(ready[other]) > 0) {
			return false
		}
	}
	return true
}

// startBatch starts a batch of steps that have the same host and batch kind. For the concurrency
// limits, the whole batch counts as one step, whose slot the caller has already reserved.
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

// reserveSlot reports whether the concurrency limits allow a step to start. If so, it counts the
// step as running, which is called taking a slot. The limits are stepsPerHost for each host, and
// Options.Parallelism for all hosts together.
//
// A step that only waits for a condition (a gate) needs no slot. Rolling updates take no slot
// either, because they may wait for another step that needs one. The rollout package limits their
// number.
func (r *run) reserveSlot(n *graphNode) bool {
	if n.gate() {
		return true
	}
	place, parallelism := n.host(), r.executor.Fleet.Options.Parallelism
	if _, isHost := r.executor.Fleet.Machines[place]; !isHost {
		// Steps that run on the workstation or use the Kubernetes API are not limited to
		// stepsPerHost, because the steps for many Kubernetes nodes may need to wait at the same
		// time.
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

// releaseSlot stops counting a finished step against the concurrency limits. A batch counts as one
// step, so its slot is freed only when its last step finishes.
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
