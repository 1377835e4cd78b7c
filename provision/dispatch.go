package provision

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/provision/batch"
)

// stepsPerHost is how many steps or batches run on one host at a time: below the eight
// sessions a connection may have, so that state, gates and the lock find room.
const stepsPerHost = 5

// dispatch starts what is ready, as far as there are slots: what most waits
// for comes first.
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
		case n.batch != nil: // with the first of its batch
		case n.batchKind != unbatched && !r.isNext(n.hostBatch(), ready), !r.take(n):
			return false
		case n.staging:
			r.start(n, r.stage)
		case n.batchKind == unbatched:
			r.start(n, r.carryOut)
		default:
			r.startBatch(ready[n.hostBatch()])
		}
		return true
	})
}

// hostBatch is the batches of one kind on one host.
type hostBatch struct {
	host string
	kind batchKind
}

func (n *graphNode) hostBatch() hostBatch { return hostBatch{n.host(), n.batchKind} }

// isNext reports whether a batch may begin on its host, see batchKind.
func (r *run) isNext(b hostBatch, ready map[hostBatch][]*graphNode) bool {
	for kind := batchDirectories; kind <= batchImages; kind++ {
		other := hostBatch{b.host, kind}
		if !b.kind.beside(kind) && (r.batches[other] > 0 || kind < b.kind && len(ready[other]) > 0) {
			return false
		}
	}
	return true
}

// startBatch starts steps of one host and kind. They share the slot that the first has taken.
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
		r.start(n, r.carryOut)
	}
}

// take takes a slot for a step, if there is one.
//
// Turns take none: rollouts bound them, and a turn may wait for a step that needs a slot
// itself. Nor do gates, which only wait.
func (r *run) take(n *graphNode) bool {
	if n.gate() {
		return true
	}
	place, parallelism := n.host(), r.executor.Fleet.Options.Parallelism
	if _, isHost := r.executor.Fleet.Machines[place]; !isHost {
		// Many nodes may have to be waited for at a time.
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

// release gives a step's slot back; that of a batch with its last step.
func (r *run) release(n *graphNode) {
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
