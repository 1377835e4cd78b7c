package lab

import (
	"fmt"
	"net/netip"
	"slices"
)

// prefixBits and prefixBitsV6 are the prefix lengths of every machine's addresses.
const (
	prefixBits   = 24
	prefixBitsV6 = 64
)

// subnet is one IP network of the lab. The Gateway address is assigned to the bridge in the lab's
// network namespace. That namespace routes the traffic between subnets.
type subnet struct {
	Prefix  netip.Prefix `json:"prefix"`
	Gateway netip.Addr   `json:"gateway"`
}

// The function "held" adds the prefix length of the lab's networks to an address, as in
// 10.0.0.5/24.
func held(a netip.Addr) netip.Prefix {
	if a.Is6() {
		return netip.PrefixFrom(a, prefixBitsV6)
	}
	return netip.PrefixFrom(a, prefixBits)
}

func subnetOf(a netip.Addr) netip.Prefix { return held(a).Masked() }

// checkMachines returns an error for the first machine with an invalid or duplicate name or
// address.
func checkMachines(machines []Machine) error {
	names := map[string]bool{}
	holder := map[netip.Addr]string{}
	for _, m := range machines {
		if err := checkHostName(m.Name); err != nil {
			return err
		}
		if names[m.Name] {
			return fmt.Errorf("machine %s: listed twice", m.Name)
		}
		names[m.Name] = true
		if !m.Address.Is4() {
			return fmt.Errorf("machine %s: address %q is not an IPv4 address", m.Name, m.Address)
		}
		if b := m.Address.As4(); b[3] == 0 || b[3] == 255 || m.Address.IsLoopback() || m.Address.IsMulticast() {
			return fmt.Errorf("machine %s: address %s is not a valid host address in a /%d network", m.Name, m.Address, prefixBits)
		}
		if m.AddressV6.IsValid() && (!m.AddressV6.Is6() || m.AddressV6.Is4In6() || m.AddressV6.Zone() != "" || m.AddressV6.IsLoopback() ||
			m.AddressV6.IsMulticast() || m.AddressV6.IsLinkLocalUnicast() || m.AddressV6 == subnetOf(m.AddressV6).Addr()) {
			return fmt.Errorf("machine %s: address %s is not a valid host address in an IPv6 network", m.Name, m.AddressV6)
		}
		for _, address := range m.addresses() {
			if other, taken := holder[address]; taken {
				return fmt.Errorf("machine %s: address %s is already used by %s", m.Name, address, other)
			}
			holder[address] = m.Name
		}
	}
	return nil
}

// planSubnets returns the machines' subnets, sorted, each with a gateway address that no machine
// uses. An existing subnet keeps its gateway, because running machines route through it. A new
// subnet gets the highest free address, counting down from .254 (::fffe).
func planSubnets(machines []Machine, before []subnet) ([]subnet, error) {
	taken := map[netip.Addr]string{}
	var addresses []netip.Addr
	for _, m := range machines {
		for _, address := range m.addresses() {
			addresses = append(addresses, address)
			taken[address] = m.Name
		}
	}
	known := map[netip.Prefix]netip.Addr{}
	for _, s := range before {
		known[s.Prefix] = s.Gateway
	}
	planned := map[netip.Prefix]bool{}
	var subnets []subnet
	for _, address := range addresses {
		prefix := subnetOf(address)
		if planned[prefix] {
			continue
		}
		planned[prefix] = true
		gateway, ok := known[prefix]
		if !ok {
			if gateway, ok = freeGateway(prefix, taken); !ok {
				return nil, fmt.Errorf("network %s: no address is left for its gateway", prefix)
			}
		}
		if host, clash := taken[gateway]; clash {
			return nil, fmt.Errorf("machine %s: address %s is the gateway of the running lab; take the lab down first", host, gateway)
		}
		subnets = append(subnets, subnet{prefix, gateway})
	}
	slices.SortFunc(subnets, func(a, b subnet) int { return a.Prefix.Addr().Compare(b.Prefix.Addr()) })
	return subnets, nil
}

func freeGateway(prefix netip.Prefix, taken map[netip.Addr]string) (netip.Addr, bool) {
	first := 0xfe
	if prefix.Addr().Is6() {
		first = 0xfffe
	}
	bytes := prefix.Addr().AsSlice()
	for last := first; last > 0; last-- {
		bytes[len(bytes)-1] = byte(last)
		if prefix.Addr().Is6() {
			bytes[len(bytes)-2] = byte(last >> 8)
		}
		if a, ok := netip.AddrFromSlice(bytes); ok && taken[a] == "" {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// gatewayOf returns the gateway of the subnet that contains the address.
func gatewayOf(a netip.Addr, subnets []subnet) (netip.Addr, error) {
	for _, s := range subnets {
		if s.Prefix.Contains(a) {
			return s.Gateway, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("address %s is not in any network of the lab", a)
}
