package reset

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Cluster plans the uninstall of a whole cluster. It queries each host on its own, and uses neither
// the Kubernetes API nor etcd, because the cluster may be down.
type Cluster struct {
	apply.Ordinary
	How   resource.Reset
	Check Check
}

// Queries returns only the queries for a host's original state and its pod network.
func (r Cluster) Queries(p *model.Index, host string) []fact.Query {
	if !p.Covers(host) {
		return nil
	}
	return append(r.How.Queries(), preflight.NetworkLeftoversQuery())
}

// Departures returns no hosts, because no cluster remains that they could leave.
func (Cluster) Departures(*model.Index, model.Observed) []model.Departure { return nil }

// Diff returns the delta that removes every recorded resource from every host.
func (r Cluster) Diff(v model.View) *apply.Delta {
	d := &apply.Delta{View: v, Scheme: order.Scheme{Removal: removal(r.How), Place: allLeave}}
	for _, name := range v.Plan.HostNames {
		if v.Unreachable[name] != nil {
			continue
		}
		host, _ := v.Plan.Host(name)
		problems := preflight.CheckOwner(v.Plan.Inventory, host, v.Observed.Hosts[name])
		if len(problems) == 0 {
			problems = append(r.Check(v, name), stillInUse(v, name)...)
		}
		if d.Problems = append(d.Problems, problems...); len(problems) == 0 {
			d.Reorder(func(g *order.Graph) { g.Uninstall(name) })
			d.Risks = append(d.Risks, preflight.NetworkLeftovers(name, v.Observed.Facts(name))...)
		}
	}
	for id := range v.Plan.ClusterState(v.Observed).Resources {
		if id := resource.ID(id); id.Kind() == resource.KindHost && !v.Plan.Limited {
			if _, stays := v.Plan.Host(id.Name()); !stays {
				d.Risks = append(d.Risks, model.Problem{Code: "reset-skips-host", Host: id.Name(), Summary: "was removed from the inventory, so it is not reset with the other hosts", Hint: "restore its host block first, or leave the machine as it is"})
			}
		}
	}
	slices.SortStableFunc(d.Risks, func(a, b model.Problem) int { return strings.Compare(a.Host, b.Host) })
	return d
}

// stillInUse refuses to clean a host that the remaining control-plane nodes have, or may have.
func stillInUse(v model.View, host string) []model.Problem {
	for _, name := range v.Plan.Elsewhere(inventory.RoleMaster) {
		facts, reached := v.Observed.Learnt(name)
		if !reached {
			return []model.Problem{{Code: "host-in-use", Host: host, Summary: "may still be in use: the control-plane node " + name + " can't be reached", Hint: "make that node reachable"}}
		}
		if _, listed := facts.Host.State.Record(string(resource.Host{Name: host}.ID())); listed && facts.Host.State.Cluster == v.Plan.Inventory.Cluster.Name {
			return []model.Problem{{Code: "host-in-use", Host: host, Summary: "is no leftover: the control-plane node " + name + " lists it", Hint: "to remove it from the running cluster, omit -left-by"}}
		}
	}
	return nil
}

func allLeave(g *order.Graph, s *model.Step) *order.Phase {
	if orphan, ok := s.Resource.(resource.Orphan); ok && !g.HandsOverVIP(orphan) {
		return order.PhaseDepartures
	}
	return nil
}

// Destructive reports the loss of the whole cluster, or of the data on some leftover hosts.
func (Cluster) Destructive(d *apply.Delta) []model.DestructiveChange {
	if len(d.Plan.Elsewhere(inventory.RoleMaster)) > 0 || d.Plan.Limited && !slices.ContainsFunc(hostsOf(d), d.Observed.HasEtcd) {
		return hostData(d)
	}
	return slices.Concat(
		model.DestructiveFor("reset-deletes-cluster", hostsOf(d), inventory.ImpactDataLoss, "the reset deletes the whole cluster: all objects, containers, pod volumes and etcd snapshots on %s", "`kinstall backup` saves the cluster's objects first; it does not save volumes"),
		model.DestructiveFor("hosts-removed", hostsOf(d), inventory.ImpactHostRemoval, "the cluster is uninstalled from %s", ""))
}
