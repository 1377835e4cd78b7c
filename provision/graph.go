package provision

import (
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
)

// graphNode is an item, or a member's turn with its parts.
type graphNode struct {
	index    int // in the delta's graph
	items    []plan.Item
	turnPlan *plan.Turn             // nil for an item that is no member's change
	turn     *turn                  // while turnPlan is carried out
	staging  bool                   // its large files are being brought to the host
	stages   bool                   // they are still to be
	staged   map[plan.StepID]string // where they lie there
	stageErr error                  // why they don't
	begun    time.Time

	waiting int // predecessors not settled
	next    []*graphNode
	skipped bool

	height   int // changes in the longest chain that waits for it, itself included
	measured bool
	slot     bool // it has taken one

	batchKind batchKind
	batch     *batch.Step // once its batch has begun
}

// item is the node's own: of a turn, its member.
func (n *graphNode) item() plan.Item { return n.items[len(n.items)-1] }

// name is what the machine that decides on turns calls it.
func (n *graphNode) name() string { return string(n.item().Step.ID()) }

func (n *graphNode) gate() bool {
	_, isGate := n.item().Step.Resource.(resource.Gate)
	return isGate
}

func (n *graphNode) host() string { return n.item().Step.Host }

// needs reports whether a step can't do without another. An object of the cluster waits
// for images only so that its pods find them on their hosts: one that can't have an
// image keeps the object from no other.
func (n *graphNode) needs(before *graphNode) bool {
	return n.item().Step.Resource.ID().Kind() != resource.KindObject || before.item().Step.Resource.ID().Kind() != resource.KindImage
}

// measure computes the heights of a node and of all that wait for it. A cycle
// ends it; nothing on one is ever ready.
func (n *graphNode) measure() int {
	if n.measured {
		return n.height
	}
	n.measured = true
	for _, next := range n.next {
		n.height = max(n.height, next.measure())
	}
	if n.item().Change.Action != resource.NoOp {
		n.height++
	}
	return n.height
}

// buildGraph links the delta's nodes. One that waits for what is not in the
// delta (steps of unreachable hosts) is skipped: that won't happen.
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
		n.measure()
	}
	return nodes
}
