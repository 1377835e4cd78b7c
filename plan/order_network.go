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
// leaving are the orphans that carry pod traffic. handOver returns the additional items, mostly
// gates. It returns none if there is no switch, as on a first installation or when only nodes are
// added or removed.
func (d *Delta) handOver(o order, leaving []Item) []Item {
	if !d.switches(leaving) {
		o.departures(leaving, nil, nil)
		return nil
	}
	h := d.newHandover(d.reroutes(leaving))
	interim := d.interimRoutes(h.hosts, leaving)
	arriving := h.arrive(o, d.Items, interim)
	turn := h.depart(leaving)
	o.departures(leaving, turn, h.last)
	o.mtu(d, arriving, h.last[0])
	return append(interim, h.gates...)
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
func (d *Delta) newHandover(reroutes bool) *handover {
	h := &handover{inventory: d.Plan.Inventory, all: d.Plan.Hosts()}
	var tools []StepID
	for _, row := range d.Plan.Addresses {
		switch {
		case row.Bridge == "" || !d.Plan.look().covers(row.Host):
		case d.Unreachable[row.Host] != nil && !reroutes: // the route to this host does not change
		case d.Unreachable[row.Host] != nil:
			d.Problems = append(d.Problems, Problem{row.Host, "can't be reached, and the pod network changes: its pods would be cut off from the others'",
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
func (h *handover) arrive(o order, items, interim []Item) map[string][]StepID {
	arriving, ahead := map[string][]StepID{}, map[string]StepID{}
	for _, item := range items {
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
			o.wait(id, h.last...)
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
func (d *Delta) interimRoutes(hosts []string, leaving []Item) []Item {
	n := d.Plan.Inventory.Network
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
		row, _ := d.Plan.look().addressRow(host)
		routes = append(routes, resource.Route{Destination: row.PodSubnet, Via: row.Address})
	}
	table := resource.NewRouteTable(routes)
	var items []Item
	for _, host := range hosts {
		row, _ := d.Plan.look().addressRow(host)
		items = append(items, Item{
			&Step{Host: host, Resource: resource.InterimRoutes{StaticRoutes: resource.StaticRoutes{Table: table, Own: []string{row.Address}}}},
			&resource.Change{Action: resource.Create, Fields: []resource.Field{{Name: "routes", After: fmt.Sprint(len(routes) - 1)}}},
		})
	}
	return items
}

// switches reports whether pod traffic between existing hosts may take a new path: a network is
// removed, or its daemon restarts.
func (d *Delta) switches(leaving []Item) bool {
	if !d.Plan.Inventory.Network.Bridged() {
		return false // no kinstall network takes over
	}
	for _, item := range d.Items {
		if !item.Step.Successor {
			continue
		}
		if kind := describe(item.Step.Resource.ID()); kind.Program() && item.Change.Action == kind.StartedBy {
			return true
		}
	}
	own := networkOf(d.Plan.Inventory).eachHost
	return slices.ContainsFunc(leaving, func(item Item) bool {
		// Removing the route to a removed host is not a switch of networks.
		return !slices.Contains(own, item.Step.Resource.ID().Kind())
	})
}

// reroutes reports whether pod traffic really takes a new path. It does not if nothing is removed
// and flannel restarts with the same network, for example for an upgrade or a new API or etcd
// address.
func (d *Delta) reroutes(leaving []Item) bool {
	if len(leaving) > 0 || d.Plan.Inventory.Network.Kind != inventory.NetworkFlannel {
		return true
	}
	return slices.ContainsFunc(d.Items, func(item Item) bool {
		id := item.Step.Resource.ID()
		return item.Change.Changes() && (id == flannelConfigMap || id == resource.NewID(resource.KindFile, flannelConfig))
	})
}

// departures orders the removal of a network's resources. Each waits for its host's position in the
// chain, and for the daemons that would recreate it. Resources that other hosts may still use wait
// for the end.
func (o order) departures(leaving []Item, turn map[string][]StepID, end []StepID) {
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
		o.wait(id, turn[host]...)
		kind := describe(item.Step.Resource.ID())
		if kind.Remade && kind.Scope == resource.ScopeCluster {
			o.wait(id, all...)
		} else if kind.Remade {
			o.wait(id, programs[host]...)
			o.wait(id, programs[Cluster]...)
		}
		if kind.Outlasts {
			o.wait(id, end...)
		}
	}
}

// mtu lowers the pods' MTU before traffic takes the new path, and raises it only after no traffic
// takes the old path.
func (o order) mtu(d *Delta, arriving map[string][]StepID, end StepID) {
	for _, item := range d.Items {
		s := item.Step
		r, ok := s.Resource.(resource.PodMTU)
		if !ok || !item.Change.Changes() {
			continue
		}
		if r.Grows(d.Observed.Facts(s.Host)) {
			o.wait(s.ID(), end)
			continue
		}
		for _, id := range slices.Concat(arriving[s.Host], arriving[Cluster]) {
			o.wait(id, s.ID())
		}
	}
}
