package plan

import (
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// index holds a plan's per-host lookups. It is built once, because scanning all steps or hosts for
// each host would take quadratic time.
type index struct {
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

// look returns the plan's index. The steps must not change after the first call.
func (p *Plan) look() *index {
	p.indexed.Do(func() {
		x := &index{
			steps: map[string][]*Step{}, places: map[string]int{}, containers: byName(p.Inventory.ContainerHosts()), masters: p.Inventory.With(inventory.RoleMaster),
			subnets: map[string]AddressRow{}, outside: map[netip.Prefix][]*inventory.Host{},
		}
		for i := range p.Steps {
			host := p.Steps[i].Host
			x.steps[host] = append(x.steps[host], &p.Steps[i])
		}
		for i := range p.Inventory.Hosts {
			name := p.Inventory.Hosts[i].Name
			x.places[name] = i
			x.etcd = x.etcd || p.Inventory.Hosts[i].Has(inventory.RoleEtcd)
			if len(x.steps[name]) > 0 {
				x.hosts = append(x.hosts, name)
			}
		}
		for _, row := range p.Addresses {
			x.subnets[row.PodSubnet] = row
		}
		p.index = x
	})
	return p.index
}

func byName(hosts []*inventory.Host) []*inventory.Host {
	slices.SortFunc(hosts, func(a, b *inventory.Host) int { return strings.Compare(a.Name, b.Name) })
	return hosts
}

func (p *Plan) host(name string) (inventory.Host, bool) {
	i, ok := p.look().places[name]
	if !ok {
		return inventory.Host{}, false
	}
	return p.Inventory.Hosts[i], true
}

func (p *Plan) covers(host string) bool { return len(p.look().steps[host]) > 0 }

func (p *Plan) has(host string, id resource.ID) bool {
	return id != "" && slices.ContainsFunc(p.look().steps[host], func(s *Step) bool { return s.Resource.ID() == id })
}

// addressRow returns a host's row of the address plan, which has one row per host.
func (p *Plan) addressRow(host string) (AddressRow, bool) {
	i, ok := p.look().places[host]
	if !ok || i >= len(p.Addresses) {
		return AddressRow{}, false
	}
	return p.Addresses[i], true
}

// outsideOf returns the hosts that run containers and whose address of the same IP family is
// outside a network. The result is cached: hosts on one link share a network, so there are few
// distinct arguments.
func (p *Plan) outsideOf(network netip.Prefix) []*inventory.Host {
	x := p.look()
	x.mu.Lock()
	defer x.mu.Unlock()
	found, known := x.outside[network]
	if !known {
		for _, h := range p.Inventory.ContainerHosts() {
			if !network.Contains(addressLike(h, network.Addr())) {
				found = append(found, h)
			}
		}
		x.outside[network] = found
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
