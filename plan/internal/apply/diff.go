// Package apply plans an ordinary apply, as the list of stages in Ordinary.Diff. It does not know
// the other commands.
package apply

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/podnetwork"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/internal/settings"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// Planner decides what one command does. Ordinary is the planner of `kinstall apply`. The planner of
// another command embeds it, and either sets its extension points or composes its stages.
type Planner interface {
	Queries(p *model.Index, host string) []fact.Query
	ElsewhereQueries(*model.Index, inventory.Host) []fact.Query
	LaterQueries(model.View) []fact.Query
	StoredQueries(*model.Index, model.Observed) []fact.Query
	Departures(*model.Index, model.Observed) []model.Departure
	Diff(model.View) *Delta
	Destructive(*Delta) []model.DestructiveChange
	Phases(*Delta) []Phase
}

// Ordinary makes the hosts and the cluster match the inventory. Its fields are the extension points
// for other commands.
type Ordinary struct {
	Scheme     order.Scheme
	ReplacedCA string         // a CA that may expire soon, because the command replaces it
	NoRestarts bool           // defects are not repaired by restarts
	Shared     []model.StepID // see rolling.Options
	Snapshot   *Snapshot      // replaces the snapshot that the changes would need
}

// Delta is the result of a Planner. plan.Delta documents the fields that it exports.
type Delta struct {
	model.View
	model.Findings
	Items         []model.Item
	Later         []Postponed
	Disruptions   []model.Disruption
	BlockedAddons []string
	Upgrade       *upgrade.Upgrade
	Turns         []rolling.Turn
	Workloads     []workload.Effect

	Scheme      order.Scheme
	ReplacedCA  string                         // see Ordinary
	Members     []membership.Change            // changes of etcd's member list
	Keys        []keyring.Change               // changes of the encryption keys
	Edges       map[model.StepID][]order.Edges // the edges that ordering rules added, keyed by the step that waits
	Objects     map[model.StepID]fact.Object   // see addon.Changes
	Regenerated []model.StepID                 // see addon.Changes
	// ReplacesData is true if etcd gets other data. Its current data then needs no protection, and
	// the cluster's objects may not match the inventory afterwards.
	ReplacesData bool

	batches   [][]workload.Maintenance // see Forecast
	newest    string                   // see upgrade.Newest
	keyRecord keyset.Record            // the fingerprints of the cluster's keys, as the control-plane nodes have recorded them
}

// Diff runs the stages of planning.
func (o Ordinary) Diff(v model.View) *Delta {
	// Check: may the apply start, and how do versions, etcd's members and the keys change?
	d := Check(v, 0, o.ReplacedCA)
	var memberProblems, keyProblems []model.Problem
	d.Members, memberProblems = etcd.MemberChanges(v)
	d.Keys, keyProblems = keys.Changes(v.Plan, v.Observed, keys.Stored)
	d.Problems = append(d.Problems, d.downgradeConflicts()...)
	guard := etcd.Guard{View: v, Changes: d.Members}

	// Compare: one item for each step. Problems with etcd's data come first, because they cause others.
	items, stepProblems := Compare(d, guard.Adjust)
	data := guard.Protect(items)
	d.Problems, d.Risks = slices.Concat(data.Problems, d.Problems, memberProblems, keyProblems, stepProblems), append(d.Risks, data.Risks...)

	// Repair: unchanged items of a cluster with defects become restarts or health checks.
	d.Health = health.Check(v, items, !o.NoRestarts)
	health.VerifyControllers(v.Plan.Inventory, items)
	if defragment := etcd.Defragmentation(v.Plan, v.Observed); defragment != nil {
		items = append(items, *defragment)
	}

	// Expand: one item for each object of a chart. Every upgrade checks etcd first.
	addons := addon.Compare(v, items, d.Upgrade != nil)
	ActivateGates(addons.Items, func(gate resource.ID) bool { return d.Upgrade != nil && gate == layout.EtcdGateID })
	d.Risks = slices.Concat(d.Risks, podnetwork.Check(v, addons.Items), cachedLogins(items))

	// Prune and order: the deletions, and the dependencies that the observed state requires.
	d.Scheme = o.Scheme
	d.Arrange(addons, Prune(v, addons))

	// Schedule: the rolling updates.
	turns, risks := rolling.Schedule(v, d.Items, rolling.Options{Upgrade: d.Upgrade, Shared: o.Shared})
	d.Turns, d.Risks = turns, append(d.Risks, risks...)

	// Restrict: refuse immutable settings, and postpone what needs an unreachable host. The snapshot
	// comes last, so that none is taken for a postponed change.
	d.Problems, d.Disruptions = settings.Check(v, d.Problems)
	d.Postpone()
	d.snapshotFirst(*cmp.Or(o.Snapshot, new(d.riskyChange())))

	// Forecast: the batches of nodes, and their effect on the workloads.
	d.Forecast(d.maintenance())
	return d
}

// AddonChanges returns the delta's items with the objects that they were compared with.
func (d *Delta) AddonChanges() addon.Changes {
	return addon.Changes{View: d.View, Items: d.Items, Objects: d.Objects, Regenerated: d.Regenerated}
}
