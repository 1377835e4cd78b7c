package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Rollout is the rolling update of a group of running service instances.
type Rollout struct {
	Group string `json:"group"` // "etcd", "kubelet-workers" …
	Title string `json:"title"` // the group's name for display
	// Program names a component that several groups share. The first member of one group must pass
	// its health checks before the other groups are updated. The field is absent if the group
	// shares no component.
	Program string   `json:"program,omitempty"`
	AtOnce  int      `json:"at_once"` // how many members are updated at once after the first one is healthy
	Checks  []string `json:"checks"`  // the health checks that a member must pass before the next is updated
	Members []Member `json:"members"` // in update order
}

// Member is one service instance in a rolling update.
type Member struct {
	Host string      `json:"host"`
	ID   resource.ID `json:"id"`
	// Down is true if the member is not serving now. Such members are updated first.
	Down bool `json:"down"`
	// Unchanged is true if nothing is written or restarted, and only the health checks run.
	Unchanged bool `json:"unchanged,omitempty"`
	// Batch numbers the fixed batches of a minor upgrade from 1. These replace at_once.
	Batch int `json:"batch,omitempty"`
	// Parts lists the steps that run together with this member's update.
	Parts []plan.StepID `json:"parts"`
	// Kept lists the files that are rolled back if a health check fails.
	Kept []string `json:"kept,omitempty"`
}

// rolloutsOf returns a delta's rolling updates, with the groups in plan order.
func rolloutsOf(d *plan.Delta) []Rollout {
	if len(d.Turns) == 0 {
		return nil
	}
	steps := map[plan.StepID]*plan.Step{}
	for _, item := range d.Items {
		if item.Step.Rollout != nil {
			steps[item.Step.ID()] = item.Step
		}
	}
	var rollouts []Rollout
	for _, group := range plan.Groups(d.Plan.Inventory) {
		r := Rollout{Group: group.Name, Title: plan.GroupTitle(group.Name), Program: group.Program, AtOnce: max(group.AtOnce, 1)}
		for _, turn := range d.Turns {
			if turn.Group != group.Name {
				continue
			}
			step := steps[turn.Step]
			r.Members = append(r.Members, Member{Host: step.Host, ID: step.Resource.ID(), Down: turn.Down, Unchanged: turn.Unchanged, Batch: turn.Batch, Parts: append([]plan.StepID{}, turn.Parts...), Kept: keptOf(turn)})
			for _, check := range step.Rollout.After {
				if seen := check.Kind.Seen(); !slices.Contains(r.Checks, seen) {
					r.Checks = append(r.Checks, seen)
				}
			}
		}
		slices.SortStableFunc(r.Members, func(a, b Member) int {
			switch {
			case a.Down == b.Down:
				return a.Batch - b.Batch
			case a.Down:
				return -1
			}
			return 1
		})
		if len(r.Members) > 0 {
			rollouts = append(rollouts, r)
		}
	}
	return rollouts
}

// memberWait names the member of a rolling update that must finish before another member starts,
// and gives the reason.
type memberWait struct {
	member plan.StepID
	reason string
}

// memberWaits maps each member of a rolling update to the member that must be updated before it.
// Change.After does not contain this order, because the executor enforces it separately from the
// dependencies between steps.
func (doc *Document) memberWaits() map[plan.StepID]memberWait {
	waits := map[plan.StepID]memberWait{}
	for _, r := range doc.Rollouts {
		for i := 1; i < len(r.Members); i++ {
			before, reason := r.Members[i-1], "the rolling update of "+r.Title+" changes one member at a time"
			if own := r.Members[i].Batch; own > 0 {
				first := slices.IndexFunc(r.Members, func(m Member) bool { return m.Batch == own })
				before, reason = r.Members[max(first-1, 0)], "the rolling update of "+r.Title+" changes one batch at a time"
			} else if r.AtOnce > 1 {
				before, reason = r.Members[0], "the rolling update of "+r.Title+" changes its first member alone"
			}
			waits[plan.NewStepID(r.Members[i].Host, r.Members[i].ID)] = memberWait{plan.NewStepID(before.Host, before.ID), reason}
		}
	}
	return waits
}

// shownMembers is the maximum number of members listed per rolling update without -verbose.
const shownMembers = 8

// rollouts prints the order and the health checks of each rolling update.
func (t *text) rollouts() {
	rollouts := t.doc.Rollouts
	if len(rollouts) == 0 {
		return
	}
	t.line(span{bold, "# rolling updates: each member must pass its checks, or it is rolled back"})
	t.phases()
	for _, r := range rollouts {
		t.line(span{plain, "  " + Clean(r.Title)})
		t.indented(t.order(r))
		t.indented("checks: " + strings.Join(r.Checks, "; "))
	}
	t.line()
}

// The method order describes the update order: "shaolin, then wudang, then emei", or "huashan
// first, then 3 at a time: …".
func (t *text) order(r Rollout) string {
	var names []string
	batch := 0
	for _, m := range r.Members {
		name := m.Host
		if m.Down {
			name += " (down)"
		}
		if m.Batch > 0 && m.Batch == batch {
			names[len(names)-1] += " + " + name
		} else if batch = m.Batch; !slices.Contains(names, name) { // list a host once, even if the update changes several of its services
			names = append(names, name)
		}
	}
	rest := ""
	if n := len(names); !t.options.Verbose && n > shownMembers {
		names, rest = names[:shownMembers], fmt.Sprintf(" and %d more", n-shownMembers)
	}
	if r.AtOnce > 1 && len(names) > 2 && batch == 0 {
		return fmt.Sprintf("%s first, then %d at a time: %s%s", names[0], r.AtOnce, strings.Join(names[1:], ", "), rest)
	}
	return strings.Join(names, ", then ") + rest
}

func (t *text) indented(s string) { t.hanging(dim, spaces(bodyIndent), spaces(bodyIndent), s) }

// Upgrade describes the version changes on a running cluster.
type Upgrade struct {
	Title    string          `json:"title"` // for example "Upgrade of Kubernetes 1.35.4 → 1.36.3"
	Software []plan.Upgraded `json:"software"`
	Phases   []plan.Phase    `json:"phases"` // in execution order
	Risks    []string        `json:"risks"`
	// Undo is present if the API servers get a newer minor version.
	Undo *plan.Reversibility `json:"undo,omitempty"`
}

func upgradeOf(d *plan.Delta) *Upgrade {
	u := d.Upgrade
	if u == nil {
		return nil
	}
	return &Upgrade{Title: u.Title(), Software: u.Software, Phases: append([]plan.Phase{}, d.Phases()...), Risks: append([]string{}, u.Risks...), Undo: u.Undo}
}

// phases prints the phases of an upgrade, in order.
func (t *text) phases() {
	u := t.doc.Upgrade
	if u == nil || len(u.Phases) == 0 {
		return
	}
	t.line(span{plain, "  phases, in this order"})
	all := 0
	for _, h := range t.doc.Hosts {
		if !h.Leaves {
			all++
		}
	}
	for i, phase := range u.Phases {
		if len(phase.Hosts) == 0 { // the phase runs on the local machine or against the API
			t.indented(fmt.Sprintf("%d. %s", i+1, phase.Title))
			continue
		}
		where := t.some(phase.Hosts)
		if len(phase.Hosts) == all && all > 1 {
			where = "all hosts"
		}
		t.indented(fmt.Sprintf("%d. %s: %s", i+1, phase.Title, where))
	}
}
