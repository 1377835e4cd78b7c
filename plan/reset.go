package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// reset specifies that removed hosts return to their state before kinstall.
type reset struct {
	resource.Reset
	hosts []inventory.Host // hosts to remove, even if they are not recorded
	all   bool             // the whole cluster is uninstalled, so no remaining host needs an update
}

// Reset returns a plan that also restores removed hosts to their state before kinstall. It applies
// to the hosts that were removed from the inventory and to the given hosts, which the plan's
// inventory must not list either.
func (p *Plan) Reset(hosts []inventory.Host, how resource.Reset) *Plan {
	other := p.another()
	other.reset = &reset{Reset: how, hosts: hosts}
	return other
}

// Dismantle returns a plan that uninstalls a whole cluster and restores all hosts to their state
// before kinstall. It queries only the hosts, each independently, because the cluster may be down.
func Dismantle(inv *inventory.Inventory, how resource.Reset) *Plan {
	p := &Plan{Inventory: inv, reset: &reset{Reset: how, all: true}}
	for _, h := range inv.Hosts {
		p.Steps = append(p.Steps, Step{Host: h.Name, Resource: how})
	}
	return p
}

// Dismantles reports whether the plan uninstalls the whole cluster.
func (p *Plan) Dismantles() bool { return p.reset != nil && p.reset.all }

// named adds the explicitly named hosts, with their SSH settings, to the removals that follow from
// the control-plane nodes' records.
func (r *reset) named(leaving []Departure) []Departure {
	if r == nil {
		return leaving
	}
	for i := range r.hosts {
		h := &r.hosts[i]
		at := slices.IndexFunc(leaving, func(l Departure) bool { return l.Name == h.Name })
		if at < 0 {
			at = len(leaving)
			leaving = append(leaving, Departure{Name: h.Name, Unknown: true, HostRecord: fact.HostRecord{
				Address: h.Address.String(), SSHAddress: h.SSH.Address, Port: h.SSH.Port, User: h.SSH.User, Become: h.SSH.Become, Roles: h.Roles,
			}})
		}
		leaving[at].Block = h
	}
	return leaving
}

// restoreOriginals adds the last step on a host that is reset, which restores the original files
// and settings after everything else is removed. It returns nil if there is nothing to restore.
func (d *Delta) restoreOriginals(o order, host string, facts fact.Set, after []StepID) []StepID {
	if d.Plan.reset == nil {
		return nil
	}
	change, err := d.Plan.reset.Diff(facts)
	if err != nil {
		d.Problems = append(d.Problems, Problem{Host: host, Summary: fmt.Sprintf("what was there before kinstall is not known: %v", err), Hint: "look at " + fact.OriginalsPath + " on the host"})
		return nil
	}
	if !change.Changes() {
		return nil
	}
	return []StepID{d.add(o, host, d.Plan.reset.Reset, change, after)}
}

// broughtRuntime reports whether kinstall installed a host's runtime, so that all its containers
// and images may be removed.
func broughtRuntime(facts fact.Set, runtime runtimeKind) bool {
	list, err := facts.File(fact.OriginalsPath)
	return err == nil && slices.ContainsFunc(fact.ParseOriginals(list.Content), func(o fact.Original) bool { return o.Name == runtime.data && o.Absent() })
}

// dismantle returns the delta that removes every recorded resource from every host.
func (p *Plan) dismantle(observed Observed) *Delta {
	delta := &Delta{Plan: p, Observed: observed, Unreachable: p.unreachable(observed)}
	o := order{}
	for _, name := range p.Hosts() {
		if delta.Unreachable[name] != nil {
			continue
		}
		here := observed.Hosts[name]
		host, _ := p.look().host(name)
		if problems := checkOwner(p.Inventory, host, here); len(problems) > 0 {
			delta.Problems = append(delta.Problems, problems...)
			continue
		}
		delta.clear(o, name, here.Facts, nil)
	}
	for id := range p.look().shared(observed).Resources {
		if id := resource.ID(id); id.Kind() == resource.KindHost {
			if _, stays := p.look().host(id.Name()); !stays {
				delta.Risks = append(delta.Risks, Problem{id.Name(), "left the inventory, and is not reset with the others", "put its block back first, or leave the machine as it is"})
			}
		}
	}
	slices.SortFunc(delta.Risks, func(a, b Problem) int { return strings.Compare(a.Host, b.Host) })
	for i := range delta.Items {
		if before := o[delta.Items[i].Step.ID()]; len(before) > 0 {
			delta.Items[i].Step.After = sortedIDs(before)
		}
	}
	return delta
}

// add appends a step that waits for the steps in after, and returns its ID.
func (d *Delta) add(o order, host string, r resource.Resource, change resource.Change, after []StepID) StepID {
	step := &Step{Host: host, Resource: r}
	d.Items = append(d.Items, Item{step, &change})
	o.wait(step.ID(), after...)
	return step.ID()
}
