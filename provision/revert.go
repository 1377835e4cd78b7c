package provision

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
	"github.com/kinstall/kinstall/provision/probe"
)

// putBackShown is how many of the things a host put back an error names.
const putBackShown = 8

// UndoneError says that a host put back what revertible steps had changed, because it
// was not reached over a new connection in time.
type UndoneError struct {
	Host string
	// Within is the time it had.
	Within time.Duration
	// Last is why the last new connection failed; nil if none did, as when the
	// step itself hung until the host was there again.
	Last error
	// PutBack is what the host says that it did, a line each.
	PutBack []string
	// Unseen is set when the host could not be reached even after it should have
	// put the change back; PutBack is then empty.
	Unseen bool
}

func (e *UndoneError) Error() string {
	text := fmt.Sprintf("%s: could not be reached over a new connection within %s of the change", e.Host, e.Within)
	if e.Last != nil {
		text += fmt.Sprintf(" (%s)", strings.TrimPrefix(e.Last.Error(), e.Host+": "))
	}
	if e.Unseen {
		return text + ", and still can't be: the host was to undo it by itself, and whether it has is not known"
	}
	done := e.PutBack
	if len(done) > putBackShown {
		done = append(slices.Clone(done[:putBackShown]), fmt.Sprintf("and %d more", len(done)-putBackShown))
	}
	if len(done) == 0 {
		done = []string{"there was nothing left to put back"}
	}
	return text + "; the host undid it by itself: " + strings.Join(done, "; ")
}

// Hint is the advice that goes with the error.
func (e *UndoneError) Hint() string {
	if e.Unseen {
		return fmt.Sprintf("look at it from its console: %s has what is put back; a reboot puts back the files", confirm.Directory)
	}
	return "correct the inventory and apply again; if the host is only slow to answer, give it longer with -confirm-timeout"
}

func (e *UndoneError) Unwrap() error { return e.Last }

// reverts are the sessions of one execution, one at a time on each host.
type reverts struct {
	timeout time.Duration
	touched map[string]*confirm.Touched // by host: all that its revertible steps may change
	// inputs are the items that write files of revertible units, by the unit's step;
	// writes has the files by the steps that write them.
	inputs map[plan.StepID][]plan.Item
	writes map[plan.StepID]string
	// settles are all files of revertible units, changed by this run or by one that came
	// to no end, by the unit's step.
	settles map[plan.StepID][]string

	run string // what the tokens of its sessions begin with

	mu    sync.Mutex
	hosts map[string]*revertHost
}

// newReverts finds out what the revertible steps of a delta may change.
func newReverts(delta *plan.Delta, timeout time.Duration) *reverts {
	r := &reverts{
		timeout: timeout, run: rand.Text()[:12], touched: map[string]*confirm.Touched{}, hosts: map[string]*revertHost{},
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
		touch(r.touched[host], item)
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

// touch adds what one step may change.
func touch(t *confirm.Touched, item plan.Item) {
	id := item.Step.Resource.ID()
	switch r := item.Step.Resource.(type) {
	case resource.Hostname:
		t.Hostname = true
		t.Files = append(t.Files, "/etc/hostname")
	case resource.Sysctl:
		if path, err := probe.SysctlPath(r.Key); err == nil { // else the step says so
			t.Sysctls = append(t.Sysctls, path)
		}
	case resource.FirewallRule:
		t.Rules = append(t.Rules, confirm.Rule{Program: r.Program(), Table: r.Table, Chain: r.Chain, Words: r.Rule})
	case resource.Unit:
		unit := confirm.Unit{Name: r.Name}
		if r.Docker != nil {
			unit.Before, unit.After = stopContainers, startContainers
			t.Links = append(t.Links, resource.DockerBridge)
		}
		t.Units = append(t.Units, unit)
	case resource.Orphan:
		switch id.Kind() {
		case resource.KindUnit:
			t.Units = append(t.Units, confirm.Unit{Name: id.Name()})
		case resource.KindFirewallRule:
			if rule, err := resource.ParseFirewallRule(id); err == nil { // else the step says so
				t.Rules = append(t.Rules, confirm.Rule{Program: rule.Program(), Table: rule.Table, Chain: rule.Chain, Words: rule.Rule})
			}
		}
	}
}

// host returns a host's part.
func (r *reverts) host(name string) *revertHost {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hosts[name] == nil {
		r.hosts[name] = &revertHost{}
	}
	return r.hosts[name]
}

// revertible carries out a step. If that may cut the operator off, the host undoes it
// by itself unless it is reached again over a new connection, and the step is not
// done before: the error is then an *UndoneError.
//
// Steps that run at the same time on a host share a session: the first one begins it,
// the last one to end confirms. A step that fails by itself fails with its own
// error, and what it has done until then is confirmed if the host can be reached:
// that it is not as desired is for the next plan to see.
func (t *task) revertible(ctx context.Context, do func(context.Context) error) error {
	r := t.executor.reverts
	switch {
	case t.machine == nil || r == nil:
		return do(ctx)
	case r.writes[t.item.Step.ID()] != "": // the unit comes later, and is put back with it
		return do(fleet.WithOpening(ctx, "set -e\n"+confirm.Keep([]string{r.writes[t.item.Step.ID()]})))
	case !t.item.RevertsItself():
		return do(ctx)
	}
	h := r.host(t.item.Step.Host)
	s, err := h.join(ctx, t, r)
	if err != nil {
		return err
	}
	// What arrives late, because its connection was lost, must not begin when the host
	// waits for nobody any more.
	err = do(fleet.WithOpening(ctx, s.Guard()))
	return h.leave(ctx, t, r, s, err)
}
