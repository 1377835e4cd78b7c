package provision

import (
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
)

// stageFirst transfers the large files of all rolling updates before the first update starts. An
// upgrade thus detects a full disk or a failing source before it changes anything.
func (r *run) stageFirst() {
	for _, n := range r.nodes {
		if n.stages && !n.skipped {
			n.staging = true
			r.unstaged++
			r.queue = append(r.queue, n)
		}
	}
	if r.unstaged == 0 {
		return
	}
	for _, n := range r.nodes {
		if n.turn != nil {
			n.waiting++
		}
	}
}

// allStaged unblocks the rolling updates that waited for stageFirst. If any transfer did not
// complete, all rolling updates are skipped.
func (r *run) allStaged(complete bool) {
	for _, n := range r.nodes {
		if n.turn == nil {
			continue
		}
		n.skipped = n.skipped || !complete
		if n.waiting--; n.waiting == 0 {
			r.ready(n)
		}
	}
}

// staged advances a rolling update after the transfer of its large files has ended.
func (r *run) staged(n *graphNode, o outcome) {
	n.staging, n.stages = false, false
	if r.unstaged > 0 {
		n.stageErr = o.err
		r.incomplete = r.incomplete || o.kind != Finished
		if r.unstaged--; r.unstaged == 0 {
			r.allStaged(!r.incomplete)
		}
		return
	}
	if o.kind != Failed && r.ctx.Err() == nil {
		r.decide(rollout.Event{Kind: rollout.Ready, Member: n.name()})
		return
	}
	n.stageErr = o.err
	r.decide(rollout.Event{Kind: rollout.Blocked, Member: n.name()})
}

// stage transfers the large files of a rolling update to the host in advance.
func (r *run) stage(n *graphNode) error {
	for _, item := range n.items {
		artifact, ok := item.Step.Resource.(resource.Artifact)
		if !ok || !item.Change.Changes() {
			continue
		}
		task, err := r.executor.newTask(r.work, item)
		if err != nil {
			return failedStep(item, err)
		}
		r.executor.emit(Event{Kind: Started, Item: item})
		staged, err := task.stageArtifact(r.work, artifact)
		if err != nil {
			return failedStep(item, err)
		}
		n.staged[item.Step.ID()] = staged
	}
	return nil
}

// stages reports whether a rolling update has files to transfer in advance.
func stages(n *graphNode) bool {
	for _, item := range n.items {
		if _, ok := item.Step.Resource.(resource.Artifact); ok && item.Change.Changes() {
			return true
		}
	}
	return false
}
