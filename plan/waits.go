package plan

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/resource"
)

// Waits returns, for each change and health check, the steps that it directly waits for, in the
// order of Items. If a step waits for an unchanged step, the result lists the dependencies of the
// unchanged step instead.
//
// Redundant edges are left out: if A waits for B and B waits for C, the edge from A to C is
// omitted. The search for such paths is limited in length and to the hosts of the two steps, so
// some redundant edges may remain.
func (d *Delta) Waits() map[StepID][]StepID { return newWaits(d).names() }

// WaitsWithRules returns the result of Waits, and the ordering rule that added each edge. An edge
// that no rule added (see Prerequisite) has no entry in the second map.
func (d *Delta) WaitsWithRules() (waits map[StepID][]StepID, rules map[StepID]map[StepID]*Rule) {
	w := newWaits(d)
	rules = map[StepID]map[StepID]*Rule{}
	for id, added := range d.details.Edges {
		if i, ok := w.at[id]; ok && w.counts(i) {
			rules[id] = w.rules(i, added)
		}
	}
	return w.names(), rules
}

// The method rules maps each direct dependency of step i to the first ordering rule that added it.
// A rule also counts if it made step i wait for an unchanged step that has this dependency.
func (w *waits) rules(i int, added []order.Edges) map[StepID]*Rule {
	found := map[StepID]*Rule{}
	for _, edges := range added {
		for _, id := range edges.Before {
			b, ok := w.at[id]
			if !ok {
				continue
			}
			targets := w.before[b]
			if w.counts(b) {
				targets = []int{b}
			}
			for _, target := range targets {
				if _, kept := slices.BinarySearch(w.cut[i], target); kept {
					name := w.items[target].Step.ID()
					found[name] = cmp.Or(found[name], edges.Rule)
				}
			}
		}
	}
	return found
}

// The method names returns the result of Waits. It converts the indices in w.cut to step IDs, and
// leaves out unchanged steps.
func (w *waits) names() map[StepID][]StepID {
	waits := map[StepID][]StepID{}
	for i, before := range w.cut {
		if len(before) == 0 || !w.counts(i) {
			continue
		}
		names := make([]StepID, len(before))
		for j, b := range before {
			names[j] = w.items[b].Step.ID()
		}
		waits[w.items[i].Step.ID()] = names
	}
	return waits
}

// The type waits is the working state of Waits. Steps are identified by their index in Delta.Items.
type waits struct {
	items  []Item
	at     map[StepID]int
	rank   []int   // topological rank, higher than that of all dependencies; 0 means not visited
	before [][]int // for each step, the changes and health checks that it waits for, also through unchanged steps; sorted
	cut    [][]int // the same lists as in the field "before", without redundant edges
	ranked []int   // all steps, sorted by rank
	seen   []int   // for each step, the ID of the last search that visited it
}

func newWaits(d *Delta) *waits {
	n := len(d.Items)
	w := &waits{items: d.Items, at: make(map[StepID]int, n), rank: make([]int, n), before: make([][]int, n), cut: make([][]int, n), seen: make([]int, n)}
	for i := range d.Items {
		w.at[d.Items[i].Step.ID()] = i
	}
	for i := range d.Items {
		w.visit(i)
	}
	for _, i := range w.ranked { // in rank order, so that dependencies are reduced first
		if w.cut[i] = w.before[i]; len(w.cut[i]) > 1 && w.counts(i) {
			w.cut[i] = w.reduced(i)
		}
	}
	return w
}

func (w *waits) counts(i int) bool { return w.items[i].Change.Action != resource.NoOp }

// The method visit gives step i a higher rank than all its dependencies. It also sets w.before[i]
// to the changes and health checks that the step waits for.
func (w *waits) visit(i int) {
	if w.rank[i] != 0 {
		return
	}
	w.rank[i] = -1 // in progress; an edge back to this step is ignored
	var before []int
	for _, id := range w.items[i].Step.After {
		b, ok := w.at[id]
		if !ok {
			continue
		}
		w.visit(b)
		switch {
		case w.rank[b] < 0:
		case w.counts(b):
			before = append(before, b)
		default:
			before = append(before, w.before[b]...)
		}
	}
	slices.Sort(before)
	w.before[i] = slices.Compact(before)
	w.ranked = append(w.ranked, i)
	w.rank[i] = len(w.ranked)
}

// longWalk limits the number of steps that one search for redundant edges visits. After the limit
// is reached, the remaining edges are kept, even if they are redundant.
const longWalk = 4096

// The method reduced returns the transitive reduction of a step's dependencies.
func (w *waits) reduced(i int) []int {
	all := slices.Clone(w.before[i])
	slices.SortFunc(all, func(a, b int) int { return w.rank[b] - w.rank[a] }) // highest rank first, so that each step comes before the steps that it depends on
	walk, lowest, steps := w.rank[i], w.rank[all[len(all)-1]], 0
	var kept []int
	for _, b := range all {
		if w.seen[b] == walk {
			continue
		}
		kept = append(kept, b)
		stack := []int{b}
		for len(stack) > 0 && steps < longWalk {
			last := stack[len(stack)-1]
			stack = stack[:len(stack)-1]
			for _, further := range w.cut[last] {
				if w.seen[further] == walk || w.rank[further] < lowest {
					continue
				}
				steps++
				w.seen[further] = walk
				if w.near(further, b, i) {
					stack = append(stack, further)
				}
			}
		}
	}
	slices.Sort(kept)
	return kept
}

// The method near reports whether the search for a path between the steps "from" and "to" may pass
// through the given step. That step must be on the same host as one of the two, or belong to the
// cluster or the local machine.
func (w *waits) near(step, from, to int) bool {
	place := w.items[step].Step.Host
	return place == w.items[from].Step.Host || place == w.items[to].Step.Host || place == Cluster || place == Operator
}
