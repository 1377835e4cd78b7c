package preflight

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// CheckVirtualAddress reports a virtual IP that is outside the host's networks, or that an
// unrelated machine already uses. The second check is skipped if a load balancer host has the
// address, or is unreachable and so might have it.
//
// The check can't detect that another cluster on the link uses the same VRRP router ID. That is
// harmless, because the load balancer hosts exchange advertisements only with each other.
func CheckVirtualAddress(inv *inventory.Inventory, host inventory.Host, observed model.Observed, unreachable map[string]error) []model.Problem {
	if !component.OnVirtualAddress(inv, host) {
		return nil
	}
	vip, facts := inv.VirtualAddress(), observed.Facts(host.Name)
	var networks []string
	inside := false
	for _, text := range facts.Host.Networks {
		// A single address, such as the virtual IP itself, is not a network.
		if network, err := netip.ParsePrefix(text); err == nil && !network.IsSingleIP() {
			networks = append(networks, text)
			inside = inside || network.Contains(vip)
		}
	}
	if len(networks) > 0 && !inside {
		return []model.Problem{{Code: "vip-outside-network", Host: host.Name, Summary: fmt.Sprintf("load_balancer.vip is %s, which is outside the host's networks (%s)", vip, strings.Join(networks, ", ")),
			Hint: "choose a free address in the network of the load balancer's hosts"}}
	}
	if slices.ContainsFunc(inv.LoadBalancer.Hosts, func(name string) bool { return unreachable[name] != nil }) {
		return nil
	}
	for _, hosts := range []map[string]model.Observation{observed.Hosts, observed.Leaving} {
		for name, o := range hosts {
			shares := slices.Contains(inv.LoadBalancer.Hosts, name) || o.Facts.Host.State.Resources[string(layout.UnitID(layout.KeepalivedUnit))] != nil // the host runs keepalived, or ran it before
			if o.Err != nil || shares && slices.Contains(o.Facts.Host.Addresses, vip.String()) {
				return nil
			}
		}
	}
	found, err := facts.Neighbor(vip.String())
	if err != nil || found.MAC == "" {
		return nil
	}
	return []model.Problem{{Code: "vip-taken", Host: host.Name, Summary: fmt.Sprintf("another machine, with the MAC address %s, has load_balancer.vip %s", found.MAC, vip),
		Hint: "choose a free address, or remove the VIP from that machine; to find the machine, use `ip neigh` and the switches' MAC tables"}}
}

// checkRedirect refuses to move port 6443 between a load balancer's process and a redirect. The two
// can't change at the same moment.
func checkRedirect(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	lb := inv.LoadBalancer
	if lb == nil || lb.Port != layout.APIServerPort {
		return nil
	}
	listens := inv.Balances(host.Name) && slices.Contains(component.BalancersKnown(o.Facts), o.Facts.Host.Listening[lb.Port])
	if lb.Redirected && listens || !lb.Redirected && component.HasRedirect(o.Facts) {
		return []model.Problem{{Code: "vip-port-moves", Host: host.Name, Summary: "port 6443 would stop answering, because the load balancer gains its first control-plane node or loses its last one",
			Hint: "set port = 8443 and apply. Then change the hosts and apply, and return to 6443"}}
	}
	return nil
}
