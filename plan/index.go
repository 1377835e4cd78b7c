package plan

import (
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// index is a read-only view of a plan, with lookups by host. It is built once for each plan,
// because scanning all steps or hosts for each host would take quadratic time.
type index struct {
	Inventory *inventory.Inventory
	Steps     []Step
	Addresses []AddressRow

	hosts      []string           // hosts that have steps, in inventory order
	steps      map[string][]*Step // by host
	places     map[string]int     // position in the inventory, by host name
	etcd       bool               // some host has the etcd role
	containers []*inventory.Host  // hosts that run containers, sorted by name
	masters    []*inventory.Host
	subnets    map[string]AddressRow // by pod subnet

	mu      sync.Mutex
	outside map[netip.Prefix][]*inventory.Host // cache of outsideOf
}

// newIndex indexes a plan's steps, which must not change afterwards.
func newIndex(inv *inventory.Inventory, steps []Step, addresses []AddressRow) *index {
	x := &index{
		Inventory: inv, Steps: steps, Addresses: addresses,
		steps: map[string][]*Step{}, places: map[string]int{}, containers: byName(inv.ContainerHosts()), masters: inv.With(inventory.RoleMaster),
		subnets: map[string]AddressRow{}, outside: map[netip.Prefix][]*inventory.Host{},
	}
	for i := range steps {
		host := steps[i].Host
		x.steps[host] = append(x.steps[host], &steps[i])
	}
	for i := range inv.Hosts {
		name := inv.Hosts[i].Name
		x.places[name] = i
		x.etcd = x.etcd || inv.Hosts[i].Has(inventory.RoleEtcd)
		if len(x.steps[name]) > 0 {
			x.hosts = append(x.hosts, name)
		}
	}
	for _, row := range addresses {
		x.subnets[row.PodSubnet] = row
	}
	return x
}

// Hosts returns the names of the hosts that have steps, in inventory order.
func (p *index) Hosts() []string { return slices.Clone(p.hosts) }

// byName sorts hosts by name, in place.
func byName(hosts []*inventory.Host) []*inventory.Host {
	slices.SortFunc(hosts, func(a, b *inventory.Host) int { return strings.Compare(a.Name, b.Name) })
	return hosts
}

// host returns the inventory's host with this name.
func (p *index) host(name string) (inventory.Host, bool) {
	i, ok := p.places[name]
	if !ok {
		return inventory.Host{}, false
	}
	return p.Inventory.Hosts[i], true
}

// covers reports whether the plan has steps for a host.
func (p *index) covers(host string) bool { return len(p.steps[host]) > 0 }

// has reports whether the plan has a step for a resource on a host.
func (p *index) has(host string, id resource.ID) bool {
	return id != "" && slices.ContainsFunc(p.steps[host], func(s *Step) bool { return s.Resource.ID() == id })
}

// addressRow returns a host's row of the address plan, which has one row per host.
func (p *index) addressRow(host string) (AddressRow, bool) {
	i, ok := p.places[host]
	if !ok || i >= len(p.Addresses) {
		return AddressRow{}, false
	}
	return p.Addresses[i], true
}

// outsideOf returns the hosts that run containers and whose address of the same IP family is
// outside a network. The result is cached: hosts on one link share a network, so there are few
// distinct arguments.
func (p *index) outsideOf(network netip.Prefix) []*inventory.Host {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, known := p.outside[network]
	if !known {
		for _, h := range p.Inventory.ContainerHosts() {
			if !network.Contains(addressLike(h, network.Addr())) {
				found = append(found, h)
			}
		}
		p.outside[network] = found
	}
	return found
}

// addressLike returns the host's address in the same IP family as other.
func addressLike(h *inventory.Host, other netip.Addr) netip.Addr {
	if h.Address.IsValid() && h.Address.Is4() == other.Is4() {
		return h.Address
	}
	return h.AddressV6
}
