package plan

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/intent"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Delta is the difference between a plan and the observed state. It lists exactly the changes that
// apply makes, in a valid order.
type Delta struct {
	Plan        *Plan
	Observed    Observed
	Items       []Item // every step of every reachable host, changed or not
	Unreachable map[string]error
	// Later lists the changes that are postponed because of unreachable hosts. See
	// Plan.SkipUnreachable.
	Later    []Postponed
	Problems []Problem
	// Risks are warnings to review before an apply.
	Risks []Problem
	// Disruptions lists the changed inventory settings that can cause harm. The result of
	// Delta.Destructive includes them.
	Disruptions []Disruption
	// Health lists defects of the running cluster, and checks that could not run.
	Health []HealthFinding
	// BlockedAddons are the add-ons that are left out of Items because they would fail. Health has
	// the reasons.
	BlockedAddons []string
	// Upgrade describes the version changes. It is nil if no version changes.
	Upgrade *Upgrade
	// Leaving lists the hosts that are being removed.
	Leaving []Departure
	// Turns lists the rolling updates. Each Turn updates one service on one host.
	Turns []Turn
	// Workloads lists the effects of maintenance on the user's workloads and Services, the worst first.
	Workloads []WorkloadEffect

	edits   []intent.Edit // set by DiffFrom
	details apply.Delta   // the planner's result; the fields above replace their counterparts in it
}

func (p *Plan) delta(d *apply.Delta) *Delta {
	exported := &Delta{
		Plan: p, Observed: d.Observed, Items: d.Items, Unreachable: d.Unreachable, Later: d.Later, Problems: d.Problems, Risks: d.Risks,
		Disruptions: d.Disruptions, Health: d.Health, BlockedAddons: d.BlockedAddons, Upgrade: d.Upgrade, Leaving: d.Leaving, Turns: d.Turns, Workloads: d.Workloads, details: *d,
	}
	exported.details.Items = nil
	return exported
}

// current returns the planner's form of the delta, with the changes that callers have made.
func (d *Delta) current() *apply.Delta {
	c := d.details
	c.View = model.View{Plan: d.Plan.index(), Observed: d.Observed, Unreachable: d.Unreachable, Leaving: d.Leaving}
	c.Findings = model.Findings{Problems: d.Problems, Risks: d.Risks, Health: d.Health}
	c.Items, c.Later, c.Disruptions, c.BlockedAddons, c.Upgrade, c.Turns = d.Items, d.Later, d.Disruptions, d.BlockedAddons, d.Upgrade, d.Turns
	c.Workloads = d.Workloads
	return &c
}

// Summary counts the delta's changes.
func (d *Delta) Summary() Summary { return d.current().Summary() }

// Meaning returns the delta's summary, the edited settings and the changes of trust.
func (d *Delta) Meaning() intent.Summary {
	c, edits := d.current(), d.edits
	if edits == nil && d.Summary().Changes() > 0 {
		edits = intent.SinceApply(c)
	}
	return intent.Summarize(c, edits)
}

// Hosts returns the names of the delta's hosts. The plan's hosts come first, in inventory order.
// They are followed by the reachable hosts that are being removed.
func (d *Delta) Hosts() []string { return d.current().Hosts() }

// Phases returns the phases that have changes, each with its hosts.
func (d *Delta) Phases() []Phase { return d.Plan.planner().Phases(d.current()) }

// PhaseTitles maps each step that the apply will run to the title of the step's phase.
func (d *Delta) PhaseTitles() map[StepID]string { return d.current().PhaseTitles() }

// impactOrder lists the impacts, the most severe first.
var impactOrder = []Impact{ImpactDataLoss, ImpactDecryption, ImpactHostRemoval, ImpactCredentials, ImpactAPIOutage, ImpactDisruption}

// Destructive returns the delta's destructive changes, the most severe first.
func (d *Delta) Destructive() []DestructiveChange {
	all := d.Plan.planner().Destructive(d.current())
	slices.SortStableFunc(all, func(a, b DestructiveChange) int {
		return cmp.Compare(slices.Index(impactOrder, a.Impact), slices.Index(impactOrder, b.Impact))
	})
	return all
}

// NodeChecks returns the user's checks that run before or after the maintenance of each node.
func (d *Delta) NodeChecks() []*inventory.NodeCheck { return d.current().NodeChecks() }

// Protection returns the limits that keep the run to the effects in Workloads.
func (d *Delta) Protection() Protection { return d.current().Protection() }

// InterruptedLeases returns the names of the leader election Leases that may expire while this
// delta makes an API server unavailable.
func (d *Delta) InterruptedLeases() []string { return d.current().InterruptedLeases() }

// InterruptedControllers returns the healthy controller managers and schedulers that may exit while
// this delta makes an API server unavailable.
func (d *Delta) InterruptedControllers() []resource.Process {
	return d.current().InterruptedControllers()
}

// Blocked reports whether unreachable hosts prevent the delta from being applied.
func (d *Delta) Blocked() bool { return len(d.Unreachable) > 0 && !d.Plan.scope.SkipsUnreachable }

// Skipped returns the unreachable hosts that the apply skips, in inventory order.
func (d *Delta) Skipped() []string { return d.current().Skipped() }

// TooFew returns a problem if too few hosts are reachable to continue with -skip-unreachable.
func (d *Delta) TooFew() []Problem { return d.current().TooFew() }

// PostponedRenewal returns the finding that unreachable hosts keep certificates from being renewed,
// or nil. Only a plan that skips unreachable hosts has this finding.
func (d *Delta) PostponedRenewal() *HealthFinding {
	if i := slices.IndexFunc(d.Health, func(f HealthFinding) bool { return f.Code == apply.CodeRenewalPostponed }); i >= 0 {
		return &d.Health[i]
	}
	return nil
}

// History compares the inventory with the applies that the hosts have recorded.
func (d *Delta) History() History { return d.current().History() }

// HistoryAtStart returns the history file to write before the first step runs.
func (d *Delta) HistoryAtStart(run Run) HistoryFile { return d.current().HistoryAtStart(run) }

// HistoryOnSuccess returns the history file to write after all steps have succeeded.
func (d *Delta) HistoryOnSuccess(run Run) HistoryFile { return d.current().HistoryOnSuccess(run) }

// Applied returns the hosts' new values of Observation.Applied, once the delta has been applied.
func (d *Delta) Applied() map[string]time.Time {
	return reverted.Applied(d.current().View, d.Items, d.Health)
}

// ReplacesEtcdData reports whether the delta is that of a restore.
func (d *Delta) ReplacesEtcdData() bool { return d.details.ReplacesData }

// RevertedMembers returns the cluster ID in the data of each reverted etcd member. It returns nil
// unless the delta is a restore that the cluster needs.
func (d *Delta) RevertedMembers() map[string]uint64 {
	if c := d.current(); c.ReplacesData && etcd.NeedsRestore(c.View) != nil {
		return reverted.Members(c.View)
	}
	return nil
}

// ObservedObject returns the Kubernetes object of a step, as kinstall read it from the cluster. The
// step's change was computed from this object.
func (d *Delta) ObservedObject(id StepID) (fact.Object, bool) {
	if found, ok := d.details.Objects[id]; ok {
		return found, true
	}
	found, err := d.Observed.Cluster.Object(resource.ID(strings.TrimPrefix(string(id), Cluster+"/")).Name())
	return found, err == nil
}

// ManagesRelease reports whether a release (NAMESPACE/NAME) is in the inventory or was recorded by
// an earlier apply.
func (d *Delta) ManagesRelease(name string) bool { return addon.ManagesRelease(d.current().View, name) }

// DeletedData names the Kubernetes objects with data whose deletion Destructive announces.
func (d *Delta) DeletedData() []string { return d.current().AddonChanges().DeletedData() }

// ContestedAddons returns the add-ons that Flux, Argo CD or `helm upgrade` has taken over. An apply
// that changes one of them needs -allow-revert.
func (d *Delta) ContestedAddons() []ContestedAddon { return d.current().AddonChanges().FindContested() }

// Originals returns, by host, the existing files and settings that kinstall starts to manage in
// this apply. The result has only their names, not their values. The apply saves their current
// values on the host, so that `kinstall reset` can restore them. Resources that the host's state
// file lists are skipped, because kinstall already manages them.
func (d *Delta) Originals() map[string][]fact.Original {
	return model.AllOriginals(d.Items, d.Observed)
}
