package provision

import (
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
)

// graphNode is a single item, or all items of one member's rolling update.
type graphNode struct {
	index    int // position in the delta's graph
	items    []plan.Item
	turnPlan *plan.Turn             // nil outside a rolling update
	turn     *turn                  // execution state of turnPlan
	staging  bool                   // large files are being transferred to the host
	stages   bool                   // large files still need to be transferred
	staged   map[plan.StepID]string // paths of the transferred files on the host
	stageErr error                  // why the transfer failed
	begun    time.Time

	waiting int // number of predecessors that are not done yet
	next    []*graphNode
	skipped bool

	height   int // number of changes in the longest chain of dependents, including this node
	measured bool
	slot     bool // the node holds a slot

	batchKind batchKind
	batch     *batch.Step // set when the node's batch starts
}

// item returns the node's main item. For a rolling update, that is the member.
func (n *graphNode) item() plan.Item { return n.items[len(n.items)-1] }

// name identifies the node in the rollout state machine.
func (n *graphNode) name() string { return string(n.item().Step.ID()) }

func (n *graphNode) gate() bool {
	_, isGate := n.item().Step.Resource.(resource.Gate)
	return isGate
}

func (n *graphNode) host() string { return n.item().Step.Host }

// needs reports whether n must be skipped if the given predecessor fails. Kubernetes objects and
// Helm releases wait for image imports only so that pods find the images. A failed import on one
// host must not block these steps.
func (n *graphNode) needs(before *graphNode) bool {
	own, other := n.item().Step.Resource, before.item().Step.Resource
	if release, ok := own.(resource.Release); ok && release.Prefers(other) {
		return false
	}
	kind := own.ID().Kind()
	return kind != resource.KindObject && kind != resource.KindRelease || other.ID().Kind() != resource.KindImage
}

// computeHeight sets the height field of a node and of its dependents. It stops at a dependency
// cycle; the nodes in a cycle never become ready.
func (n *graphNode) computeHeight() int {
	if n.measured {
		return n.height
	}
	n.measured = true
	for _, next := range n.next {
		n.height = max(n.height, next.computeHeight())
	}
	if n.item().Change.Action != resource.NoOp {
		n.height++
	}
	return n.height
}

// buildGraph links the delta's nodes. A node is skipped if it depends on a step outside the delta,
// such as a step on an unreachable host.
func buildGraph(delta *plan.Delta) []*graphNode {
	planned := delta.Graph()
	nodes := make([]*graphNode, len(planned))
	for i, p := range planned {
		nodes[i] = &graphNode{index: i, items: p.Items, turnPlan: p.Turn, skipped: p.Blocked, waiting: len(p.After), staged: map[plan.StepID]string{}}
		nodes[i].batchKind = batchKindOf(nodes[i])
	}
	for i, p := range planned {
		for _, before := range p.After {
			nodes[before].next = append(nodes[before].next, nodes[i])
		}
	}
	for _, n := range nodes {
		n.computeHeight()
	}
	return nodes
}
