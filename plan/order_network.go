package plan

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// handOver orders the switch from one pod network to another, so that pods stay connected and a bad
// change affects only one host.
//
// The new network is installed beside the old one, one host at a time. After each host, a gate
// checks that its pods and all others still reach each other. When every host has the new route to
// every other host, the old network is removed, again one host at a time with gates. The networks
// can coexist because their routes have different metrics: 0 for flannel, 32 for BIRD and 64 for
// static routes (see resource.RouteMetric). A packet takes the route with the lowest metric, and
// hosts accept packets from either network.
//
// Interfaces and switches are removed when no host sends through them. flannel's etcd keys are
// removed when no flannel is left to recreate them.
//
// No gates are added if there is no switch, as on a first installation or when only nodes are added
// or removed.
func (g *orderGraph) handOver() {
	leaving := g.networkOrphans
	if !g.switches(leaving) {
		g.departures(leaving, nil, nil)
		return
	}
	h := g.newHandover(g.reroutes(leaving))
	interim := g.interimRoutes(h.hosts, leaving)
	arriving := h.arrive(g, interim)
	turn := h.depart(leaving)
	g.departures(leaving, turn, h.last)
	g.mtu(arriving, h.last[0])
	g.insert(append(interim, h.gates...))
}

// handover is a chain of gates, each of which waits for the previous one.
type handover struct {
	inventory *inventory.Inventory
	hosts     []string // hosts that run pods, in inventory order
	all       []string // all hosts, with or without pods
	gates     []Item
	last      []StepID // the last gate, which the next step waits for
}

// newHandover starts the chain with a gate that records the current connectivity. If traffic is
// rerouted, an unreachable host is a problem, because its pods would be cut off.
func (g *orderGraph) newHandover(reroutes bool) *handover {
	h := &handover{inventory: g.Plan.Inventory, all: g.Plan.Hosts()}
	var tools []StepID
	for _, row := range g.Plan.Addresses {
		switch {
		case row.Bridge == "" || !g.Plan.covers(row.Host):
		case g.Unreachable[row.Host] != nil && !reroutes: // the route to this host does not change
		case g.Unreachable[row.Host] != nil:
			g.Problems = append(g.Problems, Problem{row.Host, "can't be reached, and the pod network changes: its pods would be cut off from the others'",
				"make it reachable, or take it out of the inventory; with -limit only the hosts you name are changed"})
		default:
			h.hosts = append(h.hosts, row.Host)
			tools = append(tools, step(row.Host, resource.Package{Name: pingPackage})...)
		}
	}
	h.gate(resource.CheckReachable, "", "which hosts' pods reach each other as it is", tools)
	return h
}

// gate adds a gate to the chain.
func (h *handover) gate(kind resource.CheckKind, host, text string, after []StepID) {
	step := Step{Host: Cluster, Resource: resource.Gate{Check: resource.Check{Kind: kind, Host: host, Text: text}}, After: sortedIDs(slices.Concat(after, h.last))}
	h.gates = append(h.gates, Item{&step, &resource.Change{Action: resource.Wait}})
	h.last = []StepID{step.ID()}
}

// arrive orders the new network's steps: cluster-wide steps first, then one host at a time. It
// returns these steps by host.
func (h *handover) arrive(g *orderGraph, interim []Item) map[string][]StepID {
	arriving, ahead := map[string][]StepID{}, map[string]StepID{}
	for _, item := range g.Items {
		if item.Step.Successor && item.Change.Changes() {
			arriving[item.Step.Host] = append(arriving[item.Step.Host], item.Step.ID())
		}
	}
	for _, item := range interim {
		ahead[item.Step.Host] = item.Step.ID()
	}
	come := func(host string) []StepID {
		came := slices.Clone(arriving[host])
		if id, ok := ahead[host]; ok {
			came = append(came, id)
		}
		for _, id := range came {
			g.wait(id, h.last...)
		}
		return came
	}
	shared := come(Cluster)
	for _, host := range h.hosts {
		if came := slices.Concat(come(host), shared); len(came) > 0 {
			h.gate(resource.CheckReachable, host, "its pods reach the other hosts'", came)
		}
	}
	if _, learnt := LearntRouteMetric(h.inventory); learnt && len(h.gates) > 1 {
		h.gate(resource.CheckLearnt, "", fmt.Sprintf("every host knows the way to every other by %s", h.inventory.Network.Kind), nil)
	}
	return arriving
}

// depart adds the gates for removing the old network one host at a time. It returns, by host, the
// steps that the removal waits for. Cluster-wide resources are removed first.
func (h *handover) depart(leaving []Item) map[string][]StepID {
	turn := map[string][]StepID{Cluster: h.last}
	gone, pods := map[string][]StepID{}, map[string]bool{}
	for _, item := range leaving {
		if !describe(item.Step.Resource.ID()).Outlasts {
			gone[item.Step.Host] = append(gone[item.Step.Host], item.Step.ID())
		}
	}
	for _, host := range h.hosts {
		pods[host] = true
	}
	for _, host := range h.all {
		turn[host] = h.last
		if gone := gone[host]; len(gone) > 0 && pods[host] {
			h.gate(resource.CheckStillReachable, host, "its pods do so without the previous network", gone)
		}
	}
	return turn
}

// interimRoutes returns temporary routes for a switch to flannel's host-gw backend. flannel does
// not add a route if an equivalent one exists. When the old network withdraws that route, flannel
// takes ten seconds to notice.
func (g *orderGraph) interimRoutes(hosts []string, leaving []Item) []Item {
	n := g.Plan.Inventory.Network
	if n.Kind != inventory.NetworkFlannel || n.Backend != inventory.FlannelHostGW {
		return nil
	}
	if !slices.ContainsFunc(leaving, func(item Item) bool {
		id := item.Step.Resource.ID()
		return slices.ContainsFunc(networkKinds(), func(n networkKind) bool { return n.withdraws && n.sends(id) })
	}) {
		return nil
	}
	var routes []resource.Route
	for _, host := range hosts {
		row, _ := g.Plan.addressRow(host)
		routes = append(routes, resource.Route{Destination: row.PodSubnet, Via: row.Address})
	}
	table := resource.NewRouteTable(routes)
	var items []Item
	for _, host := range hosts {
		row, _ := g.Plan.addressRow(host)
		items = append(items, Item{
			&Step{Host: host, Resource: resource.InterimRoutes{StaticRoutes: resource.StaticRoutes{Table: table, Own: []string{row.Address}}}},
			&resource.Change{Action: resource.Create, Fields: []resource.Field{{Name: "routes", After: fmt.Sprint(len(routes) - 1)}}},
		})
	}
	return items
}

// switches reports whether pod traffic between existing hosts may take a new path: a network is
// removed, or its daemon restarts.
func (g *orderGraph) switches(leaving []Item) bool {
	if !g.Plan.Inventory.Network.Bridged() {
		return false // no kinstall network takes over
	}
	for _, item := range g.Items {
		if !item.Step.Successor {
			continue
		}
		if kind := describe(item.Step.Resource.ID()); kind.Program() && item.Change.Action == kind.StartedBy {
			return true
		}
	}
	own := networkOf(g.Plan.Inventory).eachHost
	return slices.ContainsFunc(leaving, func(item Item) bool {
		// Removing the route to a removed host is not a switch of networks.
		return !slices.Contains(own, item.Step.Resource.ID().Kind())
	})
}

// reroutes reports whether pod traffic really takes a new path. It does not if nothing is removed
// and flannel restarts with the same network, for example for an upgrade or a new API or etcd
// address.
func (g *orderGraph) reroutes(leaving []Item) bool {
	if len(leaving) > 0 || g.Plan.Inventory.Network.Kind != inventory.NetworkFlannel {
		return true
	}
	return slices.ContainsFunc(g.Items, func(item Item) bool {
		id := item.Step.Resource.ID()
		return item.Change.Changes() && (id == flannelConfigMap || id == resource.NewID(resource.KindFile, flannelConfig))
	})
}

// departures orders the removal of a network's resources. Each waits for its host's position in the
// chain, and for the daemons that would recreate it. Resources that other hosts may still use wait
// for the end.
func (g *orderGraph) departures(leaving []Item, turn map[string][]StepID, end []StepID) {
	programs := map[string][]StepID{}
	var all []StepID
	for _, item := range leaving {
		if describe(item.Step.Resource.ID()).Program() {
			programs[item.Step.Host] = append(programs[item.Step.Host], item.Step.ID())
			all = append(all, item.Step.ID())
		}
	}
	for _, item := range leaving {
		id, host := item.Step.ID(), item.Step.Host
		g.wait(id, turn[host]...)
		kind := describe(item.Step.Resource.ID())
		if kind.Remade && kind.Scope == resource.ScopeCluster {
			g.wait(id, all...)
		} else if kind.Remade {
			g.wait(id, programs[host]...)
			g.wait(id, programs[Cluster]...)
		}
		if kind.Outlasts {
			g.wait(id, end...)
		}
	}
}

// mtu lowers the pods' MTU before traffic takes the new path, and raises it only after no traffic
// takes the old path.
func (g *orderGraph) mtu(arriving map[string][]StepID, end StepID) {
	for _, item := range g.Items {
		s := item.Step
		r, ok := s.Resource.(resource.PodMTU)
		if !ok || !item.Change.Changes() {
			continue
		}
		if r.Grows(g.Observed.Facts(s.Host)) {
			g.wait(s.ID(), end)
			continue
		}
		for _, id := range slices.Concat(arriving[s.Host], arriving[Cluster]) {
			g.wait(id, s.ID())
		}
	}
}
