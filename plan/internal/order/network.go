package order

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// switchNetwork orders the switch from one pod network to another, so that pods stay connected and
// a bad change affects only one host.
//
// The new network is installed beside the old one, one host at a time. After each host, a health
// check verifies that its pods and the pods of the other hosts still reach each other. When every
// host has the new routes, the old network is removed, again one host at a time and with the same
// checks.
//
// The networks can coexist because their routes have different metrics: 0 for flannel, 32 for BIRD
// and 64 for static routes (see resource.RouteMetric). A packet takes the route with the lowest
// metric, and hosts accept packets from either network.
//
// The old interfaces and Open vSwitch bridges are removed when no host sends traffic through them.
// flannel's etcd keys are removed after flannel has stopped on all hosts, because flannel would
// recreate them.
//
// No checks are added if the network stays the same, as on a first installation or when only nodes
// are added or removed.
func (g *Graph) switchNetwork() {
	leaving := g.networkOrphans
	if !g.switches(leaving) {
		g.removeOldNetwork(leaving, nil, nil)
		return
	}
	h := g.newHandover(g.reroutes(leaving))
	interim := g.interimRoutes(h.hosts, leaving)
	arriving := h.arrive(g, interim)
	turn := h.depart(leaving)
	g.removeOldNetwork(leaving, turn, h.last)
	g.mtu(arriving, h.last[0])
	g.Insert(append(interim, h.gates...))
}

// handover builds the sequence of connectivity checks for a switch of pod networks. Each
// check waits for the previous one.
type handover struct {
	inventory *inventory.Inventory
	hosts     []string // hosts that run pods, in inventory order
	all       []string // all hosts, with or without pods
	gates     []model.Item
	last      []model.StepID // the most recently added check, which the next step waits for
}

// newHandover starts the sequence with a check that records which pods can currently reach each
// other. If reroutes is true, it reports each unreachable host as a problem. That host would miss
// the switch, and its pods would be cut off.
func (g *Graph) newHandover(reroutes bool) *handover {
	h := &handover{inventory: g.Plan.Inventory, all: g.Plan.Hosts()}
	var tools []model.StepID
	for _, row := range g.Plan.Addresses {
		switch {
		case row.Bridge == "" || !g.Plan.Covers(row.Host):
		case g.Unreachable[row.Host] != nil && !reroutes:
			// The unreachable host is not a problem, because the routes to it do not change.
		case g.Unreachable[row.Host] != nil:
			g.Problems = append(g.Problems, model.Problem{Code: "network-change-unreachable", Host: row.Host, Summary: "can't be reached, and the pod network changes: its pods would lose their connection to other hosts' pods",
				Hint: "make the host reachable, or remove it from the inventory; with -limit, only the hosts that you name are changed"})
		default:
			h.hosts = append(h.hosts, row.Host)
			tools = append(tools, model.IDOf(row.Host, resource.Package{Name: layout.PingPackage})...)
		}
	}
	h.gate(resource.CheckReachable, "", "current pod connectivity between hosts", tools)
	return h
}

// gate appends a connectivity check to the sequence.
func (h *handover) gate(kind resource.CheckKind, host, text string, after []model.StepID) {
	step := model.Step{Host: model.Cluster, Resource: resource.Gate{Check: resource.Check{Kind: kind, Host: host, Text: text}}, After: model.SortedIDs(slices.Concat(after, h.last))}
	h.gates = append(h.gates, model.Item{Step: &step, Change: &resource.Change{Action: resource.Wait}})
	h.last = []model.StepID{step.ID()}
}

// arrive orders the steps that install the new network: cluster-wide steps first, then
// one host at a time, with a check after each host. It returns these steps, grouped by host.
func (h *handover) arrive(g *Graph, interim []model.Item) map[string][]model.StepID {
	arriving, ahead := map[string][]model.StepID{}, map[string]model.StepID{}
	for _, item := range g.Items {
		if item.Step.Successor && item.Change.Changes() {
			arriving[item.Step.Host] = append(arriving[item.Step.Host], item.Step.ID())
		}
	}
	for _, item := range interim {
		ahead[item.Step.Host] = item.Step.ID()
	}
	come := func(host string) []model.StepID {
		came := slices.Clone(arriving[host])
		if id, ok := ahead[host]; ok {
			came = append(came, id)
		}
		for _, id := range came {
			g.Wait(id, h.last...)
		}
		return came
	}
	shared := come(model.Cluster)
	for _, host := range h.hosts {
		if came := slices.Concat(come(host), shared); len(came) > 0 {
			h.gate(resource.CheckReachable, host, "its pods reach the pods on other hosts", came)
		}
	}
	if _, learnt := model.LearntRouteMetric(h.inventory); learnt && len(h.gates) > 1 {
		h.gate(resource.CheckLearnt, "", fmt.Sprintf("every host has a %s route to every other host", h.inventory.Network.Kind), nil)
	}
	return arriving
}

// depart adds the connectivity checks for removing the old network, one host at a time.
// The result maps each host to the check that must pass before the old network is removed from that
// host. Cluster-wide resources are removed first.
func (h *handover) depart(leaving []model.Item) map[string][]model.StepID {
	turn := map[string][]model.StepID{model.Cluster: h.last}
	gone, pods := map[string][]model.StepID{}, map[string]bool{}
	for _, item := range leaving {
		if !model.Describe(item.Step.Resource.ID()).Outlasts {
			gone[item.Step.Host] = append(gone[item.Step.Host], item.Step.ID())
		}
	}
	for _, host := range h.hosts {
		pods[host] = true
	}
	for _, host := range h.all {
		turn[host] = h.last
		if gone := gone[host]; len(gone) > 0 && pods[host] {
			h.gate(resource.CheckStillReachable, host, "its pods still reach other hosts without the previous network", gone)
		}
	}
	return turn
}

// interimRoutes returns steps that add temporary routes during a switch to flannel's host-gw
// backend. flannel does not add a route while the old network has an equivalent route. After the
// old route disappears, flannel takes ten seconds to add its own. The temporary routes keep pods
// connected during that time.
func (g *Graph) interimRoutes(hosts []string, leaving []model.Item) []model.Item {
	n := g.Plan.Inventory.Network
	if n.Kind != inventory.NetworkFlannel || n.Backend != inventory.FlannelHostGW {
		return nil
	}
	if !slices.ContainsFunc(leaving, func(item model.Item) bool {
		id := item.Step.Resource.ID()
		return slices.ContainsFunc(model.NetworkKinds(), func(n model.NetworkKind) bool { return n.Withdraws && n.Carries(id) })
	}) {
		return nil
	}
	var routes []resource.Route
	for _, host := range hosts {
		row, _ := g.Plan.AddressRow(host)
		routes = append(routes, resource.Route{Destination: row.PodSubnet, Via: row.Address})
	}
	table := resource.NewRouteTable(routes)
	var items []model.Item
	for _, host := range hosts {
		row, _ := g.Plan.AddressRow(host)
		items = append(items, model.Item{
			Step:   &model.Step{Host: host, Resource: resource.InterimRoutes{StaticRoutes: resource.StaticRoutes{Table: table, Own: []string{row.Address}}}},
			Change: &resource.Change{Action: resource.Create, Fields: []resource.Field{{Name: "routes", After: fmt.Sprint(len(routes) - 1)}}},
		})
	}
	return items
}

// switches reports whether pod traffic between existing hosts may take a new path. That
// is the case if an old network is removed, or if a network daemon restarts.
func (g *Graph) switches(leaving []model.Item) bool {
	if !g.Plan.Inventory.Network.Bridged() {
		return false // the new network is external, so the user controls the migration
	}
	for _, item := range g.Items {
		if !item.Step.Successor {
			continue
		}
		if kind := model.Describe(item.Step.Resource.ID()); kind.Program() && item.Change.Action == kind.StartedBy {
			return true
		}
	}
	own := model.NetworkOf(g.Plan.Inventory).EachHost
	return slices.ContainsFunc(leaving, func(item model.Item) bool {
		// Removing the route to a removed host is not a switch of networks.
		return !slices.Contains(own, item.Step.Resource.ID().Kind())
	})
}

// reroutes reports whether pod traffic really takes a new path. It returns false if
// flannel only restarts with an unchanged network configuration and nothing is removed. That
// happens when flannel is upgraded, or when the address of the API or of etcd changes.
func (g *Graph) reroutes(leaving []model.Item) bool {
	if len(leaving) > 0 || g.Plan.Inventory.Network.Kind != inventory.NetworkFlannel {
		return true
	}
	return slices.ContainsFunc(g.Items, func(item model.Item) bool {
		id := item.Step.Resource.ID()
		return item.Change.Changes() && (id == layout.FlannelConfigMap || id == resource.NewID(resource.KindFile, layout.FlannelConfig))
	})
}

// removeOldNetwork orders the deletions of an old pod network's resources. A deletion on a host
// waits for the steps in turn[host]. If a daemon would recreate the resource, the deletion also
// waits until that daemon is removed. If other hosts may still use the resource, the deletion also
// waits for the steps in the "end" parameter.
func (g *Graph) removeOldNetwork(leaving []model.Item, turn map[string][]model.StepID, end []model.StepID) {
	programs := map[string][]model.StepID{}
	var all []model.StepID
	for _, item := range leaving {
		if model.Describe(item.Step.Resource.ID()).Program() {
			programs[item.Step.Host] = append(programs[item.Step.Host], item.Step.ID())
			all = append(all, item.Step.ID())
		}
	}
	for _, item := range leaving {
		id, host := item.Step.ID(), item.Step.Host
		g.Wait(id, turn[host]...)
		kind := model.Describe(item.Step.Resource.ID())
		if kind.Remade && kind.Scope == resource.ScopeCluster {
			g.Wait(id, all...)
		} else if kind.Remade {
			g.Wait(id, programs[host]...)
			g.Wait(id, programs[model.Cluster]...)
		}
		if kind.Outlasts {
			g.Wait(id, end...)
		}
	}
}

// mtu orders a change of the pods' MTU, so that packets always fit both networks. A
// lower MTU is set before traffic takes the new path. A higher MTU is set only after no traffic
// takes the old path.
func (g *Graph) mtu(arriving map[string][]model.StepID, end model.StepID) {
	for _, item := range g.Items {
		s := item.Step
		r, ok := s.Resource.(resource.PodMTU)
		if !ok || !item.Change.Changes() {
			continue
		}
		if r.Grows(g.Observed.Facts(s.Host)) {
			g.Wait(s.ID(), end)
			continue
		}
		for _, id := range slices.Concat(arriving[s.Host], arriving[model.Cluster]) {
			g.Wait(id, s.ID())
		}
	}
}
