package plan

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// networkKind describes how one kind of pod network differs from the others, apart from its
// inventory attributes.
type networkKind struct {
	kind string
	// programs are the daemons that carry pod traffic between hosts, for every store and mode.
	// Their leftovers are recognized by resource kind (resource.Descriptor.CarriesPods).
	programs []resource.ID
	// eachHost are the resource kinds that change when nodes are added or removed, including kinds
	// from other kinstall versions. Such a change is not a switch of networks.
	eachHost []resource.Kind
	// learnt is true if the daemon installs a route to each other host's subnet. metric is the
	// metric of those routes.
	learnt bool
	metric int
	// reached describes how hosts reach each other's pods, by backend, mode or tunnel type. The key
	// is "" if the kind has no such option.
	reached map[string]string
	// withdraws is true if the network's routes disappear as soon as it is removed.
	withdraws bool
}

// networkKinds describes each of inventory.NetworkKinds.
func networkKinds() []networkKind {
	return []networkKind{
		{kind: inventory.NetworkRoutes, reached: map[string]string{"": "a static route on each host to each other host's subnet"}, eachHost: []resource.Kind{resource.KindStaticRoutes, resource.KindRoute}, withdraws: true},
		{kind: inventory.NetworkFlannel, reached: map[string]string{inventory.FlannelVXLAN: "VXLAN between the hosts, by flannel", inventory.FlannelHostGW: "routes between the hosts, by flannel"}, programs: []resource.ID{unitID(flannelUnit), flannelDaemonSet}, learnt: true},
		{kind: inventory.NetworkBird, reached: map[string]string{inventory.BirdOSPF: "routes that hosts learn from each other by OSPF, with bird", inventory.BirdBGP: "routes that hosts learn from each other by BGP, with bird"}, programs: []resource.ID{unitID(birdUnit)}, learnt: true, metric: birdMetric, withdraws: true},
		{kind: inventory.NetworkOpenVSwitch, reached: map[string]string{inventory.TunnelVXLAN: "VXLAN tunnels between Open vSwitch bridges", inventory.TunnelGRE: "GRE tunnels between Open vSwitch bridges"}, programs: []resource.ID{unitID(switchUnit)}},
		{kind: inventory.NetworkExternal, reached: map[string]string{"": "a network that is not kinstall's"}},
	}
}

func networkOf(inv *inventory.Inventory) networkKind {
	for _, n := range networkKinds() {
		if n.kind == inv.Network.Kind {
			return n
		}
	}
	return networkKind{}
}

// Reached describes how an inventory's pods reach the pods on other hosts, or returns "" if that is
// unknown.
func Reached(inv *inventory.Inventory) string {
	n := inv.Network
	return networkOf(inv).reached[cmp.Or(n.Backend, n.Mode, n.Tunnel)]
}

// sends reports whether a resource carries the network's traffic: its daemon or one of its per-host
// resources.
func (n networkKind) sends(id resource.ID) bool {
	return slices.Contains(n.programs, id) || slices.Contains(n.eachHost, id.Kind())
}

func unitID(name string) resource.ID { return resource.NewID(resource.KindUnit, name) }

// pingPackage provides ping, which the connectivity checks between hosts use.
const pingPackage = "iputils-ping"

// carriesPods reports whether a resource carries pod traffic between hosts, either by its kind or
// as a network's daemon. A network's other leftovers (files, certificates, images) are removed
// after these resources.
func carriesPods(id resource.ID) bool {
	kind := describe(id)
	return kind.CarriesPods || kind.Program() && slices.ContainsFunc(networkKinds(), func(n networkKind) bool { return slices.Contains(n.programs, id) })
}

// LearntRouteMetric returns the metric of the routes that a network's daemon installs to the other
// hosts' subnets. ok is false if the network has no such daemon.
func LearntRouteMetric(inv *inventory.Inventory) (metric int, ok bool) {
	n := networkOf(inv)
	return n.metric, n.learnt
}
