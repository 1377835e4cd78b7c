package component

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// firewalld adds a zone for hosts that run firewalld. The zone accepts all traffic from the other
// hosts and from pods, and opens the ports of the API and of the load balancer's listeners.
func (c *Compiler) firewalld(h inventory.Host) {
	if c.trusted == nil {
		for _, other := range c.Inventory.Hosts {
			c.trusted = append(c.trusted, other.Address.String())
			if other.AddressV6.IsValid() {
				c.trusted = append(c.trusted, other.AddressV6.String())
			}
		}
		c.trusted = append(c.trusted, c.podNetworks()...)
		slices.Sort(c.trusted)
		c.trusted = slices.Compact(c.trusted)
	}
	c.Add(h.Name, resource.FirewalldZone{Sources: c.trusted, Ports: PublicPorts(c.Inventory, h)})
}

// PublicPorts returns the sorted ports of a host that clients outside the cluster connect to. If
// kinstall runs a load balancer for the whole cluster, these are the load balancer's ports.
// Otherwise it is the API server's port.
func PublicPorts(inv *inventory.Inventory, h inventory.Host) []int {
	var ports []int
	b, balanced := BalancerOf(inv)
	shared := balanced && !b.Local && b.Unit != ""
	if shared && b.On(inv, h) {
		ports = append(ports, inv.LoadBalancer.Port, inv.LoadBalancer.ListenPort())
		for _, l := range inv.LoadBalancer.Listeners {
			ports = append(ports, l.Port)
		}
	}
	if !shared && h.Has(inventory.RoleMaster) {
		ports = append(ports, layout.APIServerPort)
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
