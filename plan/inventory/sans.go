package inventory

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// endpointCovered checks that the endpoint is among the SANs of the API server certificates.
func (r *rules) endpointCovered(masters []*hostDecl) {
	c := &r.inv.Cluster
	if !r.Good(&c.Domain, &c.ServiceCIDR, &c.CertSANs, &c.PodCIDRv6, &c.ServiceCIDRv6) {
		return
	}
	// APIServerSANs looks up the load balancer's hosts in the inventory, but r.inv.Hosts is not
	// filled in yet. Use a copy of the inventory that has the hosts.
	view := *r.inv
	for _, h := range r.hosts {
		view.Hosts = append(view.Hosts, h.Host)
	}
	for _, h := range masters {
		names, addresses := view.APIServerSANs(h.Host)
		// If the endpoint's address belongs to one control-plane node, only that node's certificate
		// must be valid for the endpoint.
		direct := c.Endpoint.Address.IsValid() && c.Endpoint.Address != h.Address &&
			slices.ContainsFunc(masters, func(m *hostDecl) bool { return m.Address == c.Endpoint.Address })
		if covers(names, addresses, c.Endpoint.Host) || direct {
			continue
		}
		diag := problem.UncoveredEndpoint.At(r.Subject(&c.Endpoint, c), "%q is not in the API server certificates, and it is not a host of the inventory.", c.Endpoint.Host)
		r.Report(diag.Advise("If it points to your own load balancer, add cert_sans = [%q] to the cluster block.", c.Endpoint.Host))
		return
	}
}

// APIServerSANs returns the SANs of the API server certificate on h, sorted and without duplicates:
//   - h's name and addresses;
//   - the in-cluster names of the API, and the first address of each service network;
//   - the load balancer's hosts and VIP, or LocalAddress for the kind local;
//   - the endpoint's name;
//   - cluster.cert_sans.
//
// Validation checks the endpoint against the same list.
func (inv *Inventory) APIServerSANs(h Host) (names []string, addresses []netip.Addr) {
	add := func(san string) {
		if addr, err := netip.ParseAddr(san); err == nil {
			addresses = append(addresses, addr)
			return
		}
		names = append(names, san)
	}
	c := inv.Cluster
	names = append(names, h.Name,
		"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc."+c.Domain)
	addresses = append(addresses, h.Address, c.ServiceCIDR.Addr().Next())
	for _, second := range []netip.Addr{h.AddressV6, c.ServiceCIDRv6.Addr().Next()} {
		if second.IsValid() {
			addresses = append(addresses, second)
		}
	}
	if inv.LoadBalancer != nil {
		for _, name := range inv.LoadBalancer.Hosts {
			if lb, ok := inv.Host(name); ok {
				names = append(names, lb.Name)
				addresses = append(addresses, lb.Address)
			}
		}
		if vip := inv.VirtualAddress(); vip.IsValid() {
			addresses = append(addresses, vip)
		}
	}
	if inv.BalancesLocally() {
		add(LocalAddress)
	}
	if c.Endpoint.Host != "" && c.Endpoint.Address.IsValid() && c.Endpoint.Address.String() != c.Endpoint.Host {
		add(c.Endpoint.Host)
	}
	for _, san := range c.CertSANs {
		add(san)
	}
	if c.Endpoint.Host != "" && !c.Endpoint.Address.IsValid() && !covers(names, addresses, c.Endpoint.Host) {
		add(c.Endpoint.Host)
	}
	slices.Sort(names)
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(names), slices.Compact(addresses)
}

// covers reports whether a certificate with these SANs is valid for host. As in
// crypto/x509, a wildcard matches exactly one label.
func covers(names []string, addresses []netip.Addr, host string) bool {
	if addr, err := netip.ParseAddr(host); err == nil {
		return slices.Contains(addresses, addr)
	}
	_, parent, _ := strings.Cut(host, ".")
	return slices.Contains(names, host) || (parent != "" && slices.Contains(names, "*."+parent))
}
