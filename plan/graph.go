package plan

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/model"
)

// Node is a node of the execution graph, not a Kubernetes node. It is either a single item, or a
// Turn. A Turn consists of a service's step and the steps that write the service's files.
type Node struct {
	// Items are in execution order. If Turn is set, Items holds the steps of Turn.Parts and then
	// the member's own step. Otherwise there is a single item.
	Items []Item
	Turn  *Turn // nil if the node is not part of a rolling update
	// After are the indices of the nodes that must finish first.
	After []int
	// Blocked means that the node depends on a step that is not in the delta, such as a step of an
	// unreachable host.
	Blocked bool
}

// Graph returns the delta's execution graph. Each node is listed after its dependencies, unless two
// nodes depend on each other. Changes on the local machine run before all others.
func (d *Delta) Graph() []Node {
	nodes := make([]Node, 0, len(d.Items))
	at := map[StepID]int{}         // index of each step's node
	owner := map[StepID]*Turn{}    // maps each step in Turn.Parts to its Turn
	byMember := map[StepID]*Turn{} // maps each member's step to its Turn
	var items map[StepID]*Item     // built only if some Turn has parts
	for i := range d.Turns {
		turn := &d.Turns[i]
		byMember[turn.Step] = turn
		for _, part := range turn.Parts {
			owner[part] = turn
		}
	}
	if len(owner) > 0 {
		items = model.ItemsByID(d.Items)
	}
	for _, item := range d.Items {
		id := item.Step.ID()
		if owner[id] != nil {
			continue // this step is added below, to the node of its Turn
		}
		node := Node{Turn: byMember[id]}
		if node.Turn != nil {
			for _, part := range node.Turn.Parts {
				node.Items = append(node.Items, *items[part])
				at[part] = len(nodes)
			}
		}
		node.Items = append(node.Items, item)
		at[id] = len(nodes)
		nodes = append(nodes, node)
	}
	readers := map[int][]int{} // for each Turn's node, the other nodes that wait for one of its parts
	for i := range nodes {
		node := &nodes[i]
		for _, item := range node.Items {
			for _, before := range item.Step.After {
				switch j, ok := at[before]; {
				case !ok:
					node.Blocked = true
				case j != i && !slices.Contains(node.After, j):
					node.After = append(node.After, j)
					if owner[before] != nil {
						readers[j] = append(readers[j], i)
					}
				}
			}
		}
	}
	breakCycles(nodes, readers)
	operatorFirst(nodes)
	return nodes
}

// operatorFirst makes all host and cluster steps wait for the steps on the local machine. The lock
// file and the CAs must be saved first, because a later apply could not reproduce the changes on
// the hosts without them. The only exception is the deletion of an old CA, which runs last (see the
// ordering rule forget-ca).
func operatorFirst(nodes []Node) {
	var operator []int
	for i, node := range nodes {
		if item := node.Items[0]; item.Step.Host == Operator && item.Change.Changes() && !model.RemovesOldCA(item.Step.Resource) {
			operator = append(operator, i)
		}
	}
	for i := range nodes {
		if nodes[i].Items[0].Step.Host != Operator && len(nodes[i].After) == 0 {
			nodes[i].After = operator
		}
	}
}

// breakCycles removes the edges that would make a Turn wait for itself.
//
// For example, a unit waits for a package, and the package waits for the unit's configuration file.
// If the file is written in the unit's Turn, the Turn and the package wait for each other. The edge
// from the package to the Turn can be removed, because the package is already installed when a
// rolling update runs.
//
// A cycle can also pass through a gate. An API server waits for etcd's gate, and repairs the CA file
// that an unchanged etcd member waits for.
//
// Only the edge of a reader, which waits for a part, can be removed. An edge to the service itself
// is an ordering rule, and stays.
func breakCycles(nodes []Node, readers map[int][]int) {
	for _, i := range slices.Sorted(maps.Keys(readers)) {
		host := nodes[i].Items[0].Step.Host
		seen := map[int]bool{i: true}
		var visit func(j int)
		visit = func(j int) {
			for _, before := range nodes[j].After {
				if on := nodes[before].Items[0].Step.Host; (on == host || on == Cluster) && !seen[before] {
					seen[before] = true
					visit(before)
				}
			}
		}
		visit(i)
		waitsForService := func(item Item) bool { return slices.Contains(item.Step.After, nodes[i].Turn.Step) }
		for _, j := range readers[i] {
			if seen[j] && !slices.ContainsFunc(nodes[j].Items, waitsForService) {
				nodes[j].After = slices.DeleteFunc(nodes[j].After, func(before int) bool { return before == i })
			}
		}
	}
}
