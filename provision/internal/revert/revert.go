// Package revert runs the steps that may break SSH access with an automatic rollback.
package revert

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/probe"
)

// maxListedRollbacks limits how many rolled-back changes an error lists.
const maxListedRollbacks = 8

// UndoneError reports that a host automatically rolled back steps, because kinstall could not open
// a new connection to it in time.
type UndoneError struct {
	Host string
	// Within is the confirmation timeout.
	Within time.Duration
	// Last is the error of the last attempt to open a new connection. It is nil if no attempt
	// failed, for example because the step hung until the rollback.
	Last error
	// PutBack lists the rollback actions that the host reported.
	PutBack []string
	// Unseen is set if the host was still unreachable after the rollback was due. PutBack is then
	// empty.
	Unseen bool
}

func (e *UndoneError) Error() string {
	text := fmt.Sprintf("%s: could not be reached over a new connection within %s of the change", e.Host, e.Within)
	if e.Last != nil {
		text += fmt.Sprintf(" (%s)", strings.TrimPrefix(e.Last.Error(), e.Host+": "))
	}
	if e.Unseen {
		return text + ", and is still unreachable: it is unknown whether the automatic rollback has run"
	}
	done := e.PutBack
	if len(done) > maxListedRollbacks {
		done = append(slices.Clone(done[:maxListedRollbacks]), fmt.Sprintf("and %d more", len(done)-maxListedRollbacks))
	}
	if len(done) == 0 {
		done = []string{"there was nothing left to roll back"}
	}
	return text + "; the host rolled the change back automatically: " + strings.Join(done, "; ")
}

// Hint tells the user what to do.
func (e *UndoneError) Hint() string {
	if e.Unseen {
		return fmt.Sprintf("check the host from its console: %s contains the state to restore; a reboot restores the files", confirm.Directory)
	}
	return "correct the inventory and apply again; if the host is only slow to respond, increase -confirm-timeout"
}

func (e *UndoneError) Unwrap() error { return e.Last }

// Sessions manages automatic rollback for one run. A step that may break SSH access is
// called revertible, and runs in a rollback session: the host saves its state, and restores that
// state unless kinstall confirms the change in time. A host has one session at a time.
type Sessions struct {
	fleet   *fleet.Fleet
	timeout time.Duration
	touched map[string]*confirm.Touched // everything that revertible steps may change, by host
	// inputs maps the step of a revertible unit to the items that write the unit's files.
	// writes maps the step of each of these items to the path of its file.
	inputs map[plan.StepID][]plan.Item
	writes map[plan.StepID]string
	// settles maps the step of a revertible unit to the paths of all the unit's files.
	// When the step is confirmed, the host deletes its rollback copies of these files. The list
	// includes files that this run does not write, because an interrupted run may have left copies
	// of them.
	settles map[plan.StepID][]string

	run string // prefix of this run's session tokens

	mu    sync.Mutex
	hosts map[string]*revertHost
}

// New prepares automatic rollback for a delta. For each host, it collects the files, units
// and settings that steps with automatic rollback may change, so that the host can save them first.
func New(f *fleet.Fleet, delta *plan.Delta) *Sessions {
	r := &Sessions{
		fleet: f, timeout: f.Options.ConfirmTimeout, run: rand.Text()[:12], touched: map[string]*confirm.Touched{}, hosts: map[string]*revertHost{},
		inputs: map[plan.StepID][]plan.Item{}, writes: map[plan.StepID]string{}, settles: map[plan.StepID][]string{},
	}
	byID := map[plan.StepID]plan.Item{}
	for _, item := range delta.Items {
		byID[item.Step.ID()] = item
	}
	for _, item := range delta.Items {
		if !item.RevertsItself() {
			continue
		}
		host := item.Step.Host
		if r.touched[host] == nil {
			r.touched[host] = &confirm.Touched{}
		}
		addTouched(r.touched[host], item)
		if unit, ok := item.Step.Resource.(resource.Unit); ok {
			for _, input := range unit.Inputs {
				file, ok := input.(resource.File)
				if !ok {
					continue
				}
				r.touched[host].Files = append(r.touched[host].Files, file.Path)
				r.settles[item.Step.ID()] = append(r.settles[item.Step.ID()], file.Path)
				if written, ok := byID[plan.NewStepID(host, file.ID())]; ok && written.Change.Changes() {
					r.inputs[item.Step.ID()] = append(r.inputs[item.Step.ID()], written)
					r.writes[written.Step.ID()] = file.Path
				}
			}
		}
	}
	for _, item := range delta.Items {
		if link, ok := item.Step.Resource.(resource.Link); ok && r.touched[item.Step.Host] != nil {
			r.touched[item.Step.Host].Links = append(r.touched[item.Step.Host].Links, link.Name)
		}
	}
	for _, t := range r.touched {
		slices.Sort(t.Files)
		t.Files = slices.Compact(t.Files)
	}
	return r
}

// addTouched adds the files, units and settings that one step may change to t.
func addTouched(t *confirm.Touched, item plan.Item) {
	id := item.Step.Resource.ID()
	switch r := item.Step.Resource.(type) {
	case resource.Hostname:
		t.Hostname = true
		t.Files = append(t.Files, "/etc/hostname")
	case resource.Sysctl:
		if path, err := probe.SysctlPath(r.Key); err == nil { // an invalid key is ignored here, because the step itself reports the error
			t.Sysctls = append(t.Sysctls, path)
		}
	case resource.FirewallRule:
		t.Rules = append(t.Rules, confirm.Rule{Program: r.Program(), Table: r.Table, Chain: r.Chain, Words: r.Rule})
	case resource.Unit:
		unit := confirm.Unit{Name: r.Name}
		if r.Docker != nil {
			unit.Before, unit.After = service.StopContainers, service.StartContainers
			t.Links = append(t.Links, resource.DockerBridge)
		}
		t.Units = append(t.Units, unit)
	case resource.Orphan:
		switch id.Kind() {
		case resource.KindUnit:
			t.Units = append(t.Units, confirm.Unit{Name: id.Name()})
		case resource.KindFirewallRule:
			if rule, err := resource.ParseFirewallRule(id); err == nil { // an invalid rule is ignored here, because the step itself reports the error
				t.Rules = append(t.Rules, confirm.Rule{Program: rule.Program(), Table: rule.Table, Chain: rule.Chain, Words: rule.Rule})
			}
		}
	}
}

// host returns the session state of a host.
func (r *Sessions) host(name string) *revertHost {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hosts[name] == nil {
		r.hosts[name] = &revertHost{}
	}
	return r.hosts[name]
}

// Do runs the given function for a step, with automatic rollback if the step may
// break SSH access. Such a step completes only after kinstall confirms it over a new SSH
// connection. Without confirmation, the host rolls the step back and the error is an *UndoneError.
//
// Concurrent steps on a host share one rollback session. The first step begins the session, and the
// last step to finish confirms it. A step that fails returns its own error. If the host is still
// reachable, the partial changes of that step are not rolled back, and the next plan detects them.
func (r *Sessions) Do(ctx context.Context, t *step.Task, do func(context.Context) error) error {
	switch {
	case t.Machine == nil || r == nil:
		return do(ctx)
	case r.writes[t.Step.ID()] != "":
		// This step writes a file that belongs to a unit with automatic rollback. Save the old file
		// first, so that the unit's rollback can restore it.
		return do(fleet.WithOpening(ctx, "set -e\n"+confirm.Keep([]string{r.writes[t.Step.ID()]})))
	case !t.Item().RevertsItself():
		return do(ctx)
	}
	h := r.host(t.Step.Host)
	s, err := h.join(ctx, t, r)
	if err != nil {
		return err
	}
	// Make the step's scripts check that the rollback session is still active. A lost connection
	// can delay a script, and after the session has ended, nothing would roll back its change.
	err = do(fleet.WithOpening(ctx, s.Guard()))
	return h.leave(ctx, t, r, s, err)
}
