package plan

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// reset holds the options of `kinstall reset`, which returns hosts to the state that they had
// before kinstall changed them.
type reset struct {
	resource.Reset
	hosts []inventory.Host // hosts that the user named; they are removed even if the control-plane nodes have no record of them
	all   bool             // true if the whole cluster is uninstalled
}

// Reset returns a plan that also restores removed hosts to their original state. The reset applies
// to the hosts that were removed from the inventory, and to the given hosts. The plan's inventory
// must not list the given hosts.
func (p *Plan) Reset(hosts []inventory.Host, how resource.Reset) *Plan {
	other := p.clone()
	other.reset = &reset{Reset: how, hosts: hosts}
	return other
}

// Dismantle returns a plan that uninstalls a whole cluster and restores all hosts to their original
// state. The plan queries each host on its own and does not use the Kubernetes API or etcd, because
// the cluster may be down.
func Dismantle(inv *inventory.Inventory, how resource.Reset) *Plan {
	p := &Plan{Inventory: inv, reset: &reset{Reset: how, all: true}}
	for _, h := range inv.Hosts {
		p.Steps = append(p.Steps, Step{Host: h.Name, Resource: how})
	}
	return p
}

// Dismantles reports whether the plan uninstalls the whole cluster.
func (p *Plan) Dismantles() bool { return p.reset != nil && p.reset.all }

// The method named extends the list of hosts to remove with the hosts in r.hosts. If a host is
// already in the list, the method only attaches its host block, which has the SSH settings.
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

// dismantle returns the delta that removes every recorded resource from every host.
func (p *Plan) dismantle(observed Observed) *Delta {
	delta := &Delta{Plan: p, Observed: observed, Unreachable: p.unreachable(observed)}
	for _, name := range p.Hosts() {
		if delta.Unreachable[name] != nil {
			continue
		}
		here := observed.Hosts[name]
		host, _ := p.index().Host(name)
		if problems := preflight.CheckOwner(p.Inventory, host, here); len(problems) > 0 {
			delta.Problems = append(delta.Problems, problems...)
			continue
		}
		if here.Facts.Host.State.Imported != nil {
			delta.Problems = append(delta.Problems, p.resetRefusal(name))
			continue
		}
		delta.reorder(func(g *order.Graph) { g.Uninstall(name) })
	}
	for id := range p.index().ClusterState(observed).Resources {
		if id := resource.ID(id); id.Kind() == resource.KindHost {
			if _, stays := p.index().Host(id.Name()); !stays {
				delta.Risks = append(delta.Risks, Problem{Host: id.Name(), Summary: "was removed from the inventory, so it is not reset with the other hosts", Hint: "restore its host block first, or leave the machine as it is"})
			}
		}
	}
	slices.SortFunc(delta.Risks, func(a, b Problem) int { return strings.Compare(a.Host, b.Host) })
	return delta
}
