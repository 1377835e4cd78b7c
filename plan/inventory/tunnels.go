package inventory

import (
	"net/netip"
	"strings"
)

// The method tunnels checks that tunnel addresses are unique IPv4 addresses outside the pod and
// service networks.
func (r *rules) tunnels() {
	c, n := &r.inv.Cluster, &r.inv.Network
	ends := map[netip.Addr]*hostDecl{}
	for _, h := range r.hosts {
		if !r.isSet(&h.TunnelAddress) || !r.good(&h.TunnelAddress) {
			continue
		}
		at, end := r.of(h, &h.TunnelAddress), h.TunnelAddress.Addr()
		if !end.Is4() {
			r.report(mixedFamilies.at(at, "%s is an %s address, but the tunnels support only IPv4.", end, family(end)).advise("Write an IPv4 address.").from(r.src[&h.TunnelAddress]))
			continue
		}
		if other := ends[end]; other != nil {
			r.report(duplicateAddress.at(at, "%s is already the tunnel_address of %s (%s).", end, other.called(), r.place(&other.TunnelAddress)).from(r.src[&h.TunnelAddress]))
		}
		ends[end] = h
		for _, other := range r.hosts {
			if other != h && r.good(&other.Address) && other.Address == end {
				r.report(duplicateAddress.at(at, "%s is the address of %s (%s).", end, other.called(), r.place(&other.Address)).from(r.src[&h.TunnelAddress]))
			}
		}
		network := h.TunnelAddress.Masked()
		for _, taken := range []struct {
			name   string
			prefix *netip.Prefix
		}{{"pod_cidr", &c.PodCIDR}, {"service_cidr", &c.ServiceCIDR}} {
			if r.good(taken.prefix) && taken.prefix.Overlaps(network) {
				r.report(networkOverlap.at(at, "The tunnel_address %s of %s is in %s, which overlaps with %s %s%s.", end, h.called(), network, taken.name, *taken.prefix, r.elsewhere(taken.prefix)).from(r.src[&h.TunnelAddress]))
			}
		}
	}
	if r.good(&n.Kind, &n.Datapath) && n.Kind == NetworkOpenVSwitch && n.Datapath == DatapathUserspace {
		r.tunnelNetwork()
	}
}

// tunnelNetwork checks the requirements of the userspace datapath. Every host that runs containers
// needs a tunnel address. All tunnel addresses must be in one network, and that network must not
// contain any host's main address.
func (r *rules) tunnelNetwork() {
	var first *hostDecl
	for _, h := range r.hosts {
		if !r.good(&h.Roles) || !h.RunsContainers() {
			continue
		}
		if !r.isSet(&h.TunnelAddress) {
			r.report(missingAttribute.at(r.of(h, &h.TunnelAddress), "%s has no tunnel_address, which datapath = %q needs.", h.called(), DatapathUserspace).
				advise("Add it to the host block, like tunnel_address = \"10.92.0.11/24\"."))
			continue
		}
		if !r.good(&h.TunnelAddress) || !h.TunnelAddress.Addr().Is4() {
			continue
		}
		at, network := r.of(h, &h.TunnelAddress), h.TunnelAddress.Masked()
		if first == nil {
			first = h
		}
		if other := first.TunnelAddress.Masked(); other != network {
			r.report(tunnelNetwork.at(at, "%s is in the network %s, but the tunnel_address of %s is in %s.", h.TunnelAddress.Addr(), network, first.called(), other).from(r.src[&h.TunnelAddress]))
			continue
		}
		for _, other := range r.hosts {
			if r.good(&other.Address) && network.Contains(other.Address) {
				r.report(tunnelNetwork.at(at, "The tunnel network %s contains the address %s of %s.", network, other.Address, other.called()).from(r.src[&h.TunnelAddress]))
				break
			}
		}
	}
}

func interfaceAddress() kind {
	return written("IP address with prefix length", func(_ env, s string) (netip.Prefix, *problem) { return addressInNetwork(s) })
}

// addressInNetwork parses a host address with a prefix length.
func addressInNetwork(s string) (netip.Prefix, *problem) {
	bare, _, _ := strings.Cut(s, "/")
	addr, f := machineAddress(bare)
	if f != nil {
		return netip.Prefix{}, f
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, problemf(invalidAddress, "%s is not ADDRESS/LENGTH.", quote(s)).
			advise("Add the prefix length, like \"%s/24\".", addr)
	}
	if p.Masked().Addr() == addr && p.Bits() < addr.BitLen()-1 {
		return p, problemf(invalidAddress, "%s is a network, not a host address.", quote(s)).
			advise("Write the machine's own address, like \"%s/%d\".", addr.Next(), p.Bits())
	}
	return p, nil
}
