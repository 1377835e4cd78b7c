package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// Graph holds the planned changes and their dependencies, which the ordering rules read and extend.
type Graph struct {
	Plan        *model.Index
	Observed    model.Observed
	Unreachable map[string]error
	Leaving     []model.Departure
	Members     []membership.Change    // planned changes of etcd's member list
	Keys        []keyring.Change       // planned changes of the encryption keys
	Keyring     resource.Keyring       // the encryption keys that API servers have after the apply
	Restores    []resource.EtcdRestore // one for each etcd member that is restored
	Reset       *resource.Reset        // how removed hosts are reset; nil if their data is kept

	Upgrading, Restoring, Uninstalling bool
	BackupLacksCA                      bool // the backup that is being restored does not trust the current CA
	TakingOver                         bool // hosts are taken over from kubeadm

	// The rules add to these fields.
	Items    []model.Item
	Problems []model.Problem
	Edges    map[model.StepID][]Edges // for each step, the dependencies that rules have added to it

	networkOrphans, orphans []model.Item // the planned deletions, see Arrange
	rule                    *Rule        // the rule that is currently being applied
	pending                 Dependencies // new dependencies that Graph.commit has not yet copied to Step.After
}

// Edges lists the dependencies that one rule adds to a step. The Before slice is shared and must
// not be modified.
type Edges struct {
	Rule   *Rule
	Before []model.StepID
}

// Dependencies maps steps to the steps that they wait for.
type Dependencies map[model.StepID][]model.StepID

// The method dependencies returns each step's Step.After. Dependencies that are still pending are
// not included.
func (g *Graph) dependencies() Dependencies {
	deps := make(Dependencies, len(g.Items))
	for _, item := range g.Items {
		deps[item.Step.ID()] = item.Step.After
	}
	return deps
}

// The method wait makes a step wait for other steps. The new dependencies are pending until
// Graph.commit copies them to Step.After.
func (g *Graph) wait(id model.StepID, before ...model.StepID) {
	if len(before) == 0 {
		return
	}
	if g.pending == nil {
		g.pending = Dependencies{}
	}
	g.pending[id] = append(g.pending[id], before...)
	g.record(id, before)
}

// The method follow makes each step in the first list wait for all steps in the second list.
func (g *Graph) follow(later, earlier []model.StepID) {
	for _, id := range later {
		g.wait(id, earlier...)
	}
}

// insert adds new steps to the graph, and records the current rule as the reason for their
// dependencies.
func (g *Graph) insert(items []model.Item) {
	for _, item := range items {
		g.record(item.Step.ID(), item.Step.After)
	}
	g.Items = append(g.Items, items...)
}

// The method record stores the current rule as the reason for the given dependencies of a step, so
// that `kinstall explain` can show it.
func (g *Graph) record(id model.StepID, before []model.StepID) {
	if g.Edges == nil {
		g.Edges = map[model.StepID][]Edges{}
	}
	g.Edges[id] = append(g.Edges[id], Edges{g.rule, before})
}

// The method commit copies the pending dependencies to Step.After. A rule calls commit only if it
// needs the complete graph, because the other rules expect Step.After to hold only the dependencies
// that components declared.
func (g *Graph) commit() { g.commitTo(g.Items) }

func (g *Graph) commitTo(items []model.Item) {
	if len(g.pending) == 0 {
		return
	}
	for _, item := range items {
		if more := g.pending[item.Step.ID()]; len(more) > 0 {
			item.Step.After = model.SortIDs(slices.Concat(item.Step.After, more))
		}
	}
	g.pending = nil
}
