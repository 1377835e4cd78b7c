package model

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// NetworkKind describes one type of pod network, such as flannel: its daemons and its routes. The
// user's settings for the network are in the inventory.
type NetworkKind struct {
	Kind string
	// The programs field lists the daemons that carry pod traffic between hosts, in any
	// configuration of this network. The routes and interfaces that they leave behind are not
	// listed, because resource.Descriptor.CarriesPods identifies those.
	programs []resource.ID
	// EachHost lists the resource types that change whenever a node is added or removed, such as
	// static routes. It includes types that only other kinstall versions create. Deleting such a
	// resource does not mean that the cluster switches to another pod network.
	EachHost []resource.Kind
	// The learnt field is true if the daemon installs routes to the subnets of all other hosts. The
	// metric field holds the metric of those routes.
	learnt bool
	metric int
	// The reached field describes, for users, how hosts reach each other's pods. The key is the
	// network's backend, mode or tunnel type, or "" if the network has no such option.
	reached map[string]string
	// Withdraws is true if the network's routes disappear as soon as it is removed.
	Withdraws bool
}

// NetworkKinds describes each type of pod network in inventory.NetworkKinds.
func NetworkKinds() []NetworkKind {
	return []NetworkKind{
		{Kind: inventory.NetworkRoutes, reached: map[string]string{"": "a static route on each host to each other host's subnet"}, EachHost: []resource.Kind{resource.KindStaticRoutes, resource.KindRoute}, Withdraws: true},
		{Kind: inventory.NetworkFlannel, reached: map[string]string{inventory.FlannelVXLAN: "VXLAN between the hosts, by flannel", inventory.FlannelHostGW: "routes between the hosts, by flannel"}, programs: []resource.ID{layout.UnitID(layout.FlannelUnit), layout.FlannelDaemonSet}, learnt: true},
		{Kind: inventory.NetworkBird, reached: map[string]string{inventory.BirdOSPF: "routes that hosts learn from each other by OSPF, with bird", inventory.BirdBGP: "routes that hosts learn from each other by BGP, with bird"}, programs: []resource.ID{layout.UnitID(layout.BirdUnit)}, learnt: true, metric: layout.BirdMetric, Withdraws: true},
		{Kind: inventory.NetworkOpenVSwitch, reached: map[string]string{inventory.TunnelVXLAN: "VXLAN tunnels between Open vSwitch bridges", inventory.TunnelGRE: "GRE tunnels between Open vSwitch bridges"}, programs: []resource.ID{layout.UnitID(layout.SwitchUnit)}},
		{Kind: inventory.NetworkExternal, reached: map[string]string{"": "an external network that kinstall does not manage"}},
	}
}

// NetworkOf returns the description of an inventory's pod network.
func NetworkOf(inv *inventory.Inventory) NetworkKind {
	for _, n := range NetworkKinds() {
		if n.Kind == inv.Network.Kind {
			return n
		}
	}
	return NetworkKind{}
}

// Reached describes how an inventory's pods reach the pods on other hosts, or returns "" if that is
// unknown.
func Reached(inv *inventory.Inventory) string {
	n := inv.Network
	return NetworkOf(inv).reached[cmp.Or(n.Backend, n.Mode, n.Tunnel)]
}

// Carries reports whether a resource carries this network's traffic. That is true for the network's
// daemons and for the resource types in EachHost.
func (n NetworkKind) Carries(id resource.ID) bool {
	return slices.Contains(n.programs, id) || slices.Contains(n.EachHost, id.Kind())
}

// CarriesPods reports whether a resource carries pod traffic between hosts, as routes and network
// daemons do. When a pod network is removed, these resources are deleted before the network's
// files, certificates and images.
func CarriesPods(id resource.ID) bool {
	kind := Describe(id)
	return kind.CarriesPods || kind.Program() && slices.ContainsFunc(NetworkKinds(), func(n NetworkKind) bool { return slices.Contains(n.programs, id) })
}

// LearntRouteMetric returns the metric of the routes that a network's daemon installs to the other
// hosts' subnets. ok is false if the network has no such daemon.
func LearntRouteMetric(inv *inventory.Inventory) (metric int, ok bool) {
	n := NetworkOf(inv)
	return n.metric, n.learnt
}
