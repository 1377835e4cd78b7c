package provision

import (
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
)

// graphNode is a node in the dependency graph that Apply executes. It is either a single step, or
// all steps that update one instance of a service in a rolling update.
type graphNode struct {
	index    int // position in the delta's graph
	items    []plan.Item
	turnPlan *plan.Turn             // nil outside a rolling update
	turn     *turn                  // execution state of turnPlan
	staging  bool                   // the node's binaries are queued for transfer or are being transferred
	stages   bool                   // the node has binaries that are not on the host yet
	staged   map[plan.StepID]string // paths of the transferred files on the host
	stageErr error                  // why the transfer failed
	begun    time.Time

	waiting int // number of predecessors that are not done yet
	next    []*graphNode
	skipped bool

	height   int // number of changes in the longest chain of dependents, including this node
	measured bool
	slot     bool // the node counts against the concurrency limits; see reserveSlot

	batchKind batchKind
	batch     *batch.Step // set when the node's batch starts
}

// item returns the node's main step with its change. For a rolling update, that is the
// step of the service itself, which comes after the steps that write the service's files.
func (n *graphNode) item() plan.Item { return n.items[len(n.items)-1] }

// name returns the name by which the state machine in package rollout identifies the
// node.
func (n *graphNode) name() string { return string(n.item().Step.ID()) }

func (n *graphNode) gate() bool {
	_, isGate := n.item().Step.Resource.(resource.Gate)
	return isGate
}

func (n *graphNode) host() string { return n.item().Step.Host }

// needs reports whether n must be skipped if the given predecessor fails. Two kinds of
// dependency only set an order, and needs returns false for them. A Helm release still runs if
// another add-on's CRD fails. Kubernetes objects and Helm releases still run if an image import
// fails, because a failed import on one host must not block changes to the whole cluster.
func (n *graphNode) needs(before *graphNode) bool {
	own, other := n.item().Step.Resource, before.item().Step.Resource
	if release, ok := own.(resource.Release); ok && release.Prefers(other) {
		return false
	}
	kind := own.ID().Kind()
	return kind != resource.KindObject && kind != resource.KindRelease || other.ID().Kind() != resource.KindImage
}

// computeHeight returns the number of changes in the longest chain of steps that starts at this
// node. It stores the result in the height field, for this node and all its dependents. It also
// terminates if the graph has a cycle; the nodes in a cycle never run.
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

// buildGraph builds the dependency graph of the delta's steps. A node is marked as skipped if it
// depends on a step that is not in the delta, such as a step on an unreachable host.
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
