package model

import (
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Index is a read-only view of a plan, with lookups by host. It is built once for each plan,
// because scanning all steps or hosts for each host would take quadratic time.
type Index struct {
	Inventory *inventory.Inventory
	Steps     []Step
	Addresses []AddressRow
	Scope
	Inputs

	HostNames    []string           // hosts that have steps, in inventory order
	ByHost       map[string][]*Step // each host's steps, by host name
	Positions    map[string]int     // position in the inventory, by host name
	HasEtcd      bool               // some host has the etcd role
	Containers   []*inventory.Host  // hosts that run containers, sorted by name
	ControlPlane []*inventory.Host
	Subnets      map[string]AddressRow // each host's addresses, by the host's pod subnet

	mu      sync.Mutex
	outside map[netip.Prefix][]*inventory.Host // cache of OutsideOf
}

// Scope holds the user's choice of the hosts that a plan may leave out.
type Scope struct {
	Limited          bool     // -limit excluded some hosts
	SkipsUnreachable bool     // the apply continues without unreachable hosts
	Forgotten        []string // permanently lost hosts
	AcceptedOutages  []string // the values of -accept-outage
}

// Inputs describes the local files that a plan was compiled from.
type Inputs struct {
	// Fingerprints holds the inventory's settings in the form that the apply history stores. If it
	// is nil, the history does not record the plan.
	Fingerprints map[string]string
	Keyring      resource.Keyring                      // the encryption keys in use at the end of the apply
	Keys         map[string]resource.EncryptionKeyFile // the key files in the pki directory, by name
	PKI          *resource.PKICopy                     // the pki directory; nil if there is nothing to check
}

// View is what every stage of planning reads: the desired state and the observed state.
type View struct {
	Plan        *Index
	Observed    Observed
	Unreachable map[string]error // the plan's hosts that could not be observed
	Leaving     []Departure      // the hosts that are being removed
}

// NewIndex indexes a plan's steps, which must not change afterwards.
func NewIndex(inv *inventory.Inventory, steps []Step, addresses []AddressRow, scope Scope, inputs Inputs) *Index {
	x := &Index{
		Inventory: inv, Steps: steps, Addresses: addresses, Scope: scope, Inputs: inputs,
		ByHost: map[string][]*Step{}, Positions: map[string]int{}, Containers: ByName(inv.ContainerHosts()), ControlPlane: inv.With(inventory.RoleMaster),
		Subnets: map[string]AddressRow{}, outside: map[netip.Prefix][]*inventory.Host{},
	}
	for i := range steps {
		host := steps[i].Host
		x.ByHost[host] = append(x.ByHost[host], &steps[i])
	}
	for i := range inv.Hosts {
		name := inv.Hosts[i].Name
		x.Positions[name] = i
		x.HasEtcd = x.HasEtcd || inv.Hosts[i].Has(inventory.RoleEtcd)
		if len(x.ByHost[name]) > 0 {
			x.HostNames = append(x.HostNames, name)
		}
	}
	for _, row := range addresses {
		x.Subnets[row.PodSubnet] = row
	}
	return x
}

// Hosts returns the names of the hosts that have steps, in inventory order.
func (p *Index) Hosts() []string { return slices.Clone(p.HostNames) }

// ByName sorts hosts by name, in place.
func ByName(hosts []*inventory.Host) []*inventory.Host {
	slices.SortFunc(hosts, func(a, b *inventory.Host) int { return strings.Compare(a.Name, b.Name) })
	return hosts
}

// Host returns the inventory's host with this name.
func (p *Index) Host(name string) (inventory.Host, bool) {
	i, ok := p.Positions[name]
	if !ok {
		return inventory.Host{}, false
	}
	return p.Inventory.Hosts[i], true
}

// Covers reports whether the plan has steps for a host.
func (p *Index) Covers(host string) bool { return len(p.ByHost[host]) > 0 }

// Has reports whether the plan has a step for a resource on a host.
func (p *Index) Has(host string, id resource.ID) bool {
	return id != "" && slices.ContainsFunc(p.ByHost[host], func(s *Step) bool { return s.Resource.ID() == id })
}

// AddressRow returns the addresses and pod subnets that are assigned to a host.
func (p *Index) AddressRow(host string) (AddressRow, bool) {
	i, ok := p.Positions[host]
	if !ok || i >= len(p.Addresses) {
		return AddressRow{}, false
	}
	return p.Addresses[i], true
}

// OutsideOf returns the hosts that run containers and whose address is outside a network. For a
// dual-stack host, it uses the address of the network's IP family. The result is cached, because
// the check of each host on one link calls OutsideOf with the same network.
func (p *Index) OutsideOf(network netip.Prefix) []*inventory.Host {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, known := p.outside[network]
	if !known {
		for _, h := range p.Inventory.ContainerHosts() {
			if !network.Contains(AddressLike(h, network.Addr())) {
				found = append(found, h)
			}
		}
		p.outside[network] = found
	}
	return found
}

// AddressLike returns the host's address that has the same IP family as the given address.
func AddressLike(h *inventory.Host, other netip.Addr) netip.Addr {
	if h.Address.IsValid() && h.Address.Is4() == other.Is4() {
		return h.Address
	}
	return h.AddressV6
}

// ClusterState returns the recorded state of the resources that the control-plane nodes keep track
// of, such as Kubernetes objects. It merges the state files of all hosts.
func (p *Index) ClusterState(observed Observed) fact.State {
	shared := fact.State{Resources: map[string]*fact.Record{}}
	for _, host := range p.Hosts() {
		for id, record := range observed.Hosts[host].Facts.Host.State.Resources {
			if RecordedOnControlPlane(resource.ID(id)) {
				shared.Resources[id] = record
			}
		}
	}
	return shared
}

// DrainsForUpgrade reports whether a node is drained before its kubelet is upgraded. Kubernetes
// requires a drain for a minor upgrade. The only node of a cluster is not drained, because its pods
// can't move. A NotReady node is not drained, because its kubelet would not terminate the evicted
// pods.
func (p *Index) DrainsForUpgrade(o Observed, host string) bool {
	version := KubeletVersion(o, host)
	node, err := o.Cluster.Node(host)
	return version != "" && p.Inventory.Rollout.Drain && inventory.MinorsBetween(version, p.Inventory.Cluster.Version) != 0 &&
		len(p.Inventory.Nodes()) > 1 && err == nil && node.Ready
}

// Elsewhere returns the hosts that -limit excludes and that have the given role, in
// inventory order. The role "" matches all hosts.
func (p *Index) Elsewhere(role string) []string {
	var names []string
	for _, h := range p.Inventory.Hosts {
		if p.Limited && !p.Covers(h.Name) && (role == "" || h.Has(role)) {
			names = append(names, h.Name)
		}
	}
	return names
}

// ClusterRecord returns the state file entry of a Kubernetes object or Helm release. It searches
// the state files of all control-plane nodes, including the nodes that -limit excludes.
func (p *Index) ClusterRecord(observed Observed, id resource.ID) (fact.Record, bool) {
	for _, h := range ControlPlane(p.Inventory) {
		facts, _ := observed.Learnt(h.Name)
		if record, ok := facts.Host.State.Record(string(id)); ok {
			return record, true
		}
	}
	return fact.Record{}, false
}

// Unreachable returns the plan's hosts that could not be observed, with the errors.
func (p *Index) Unreachable(observed Observed) map[string]error {
	unreachable := map[string]error{}
	for _, host := range p.Hosts() {
		switch o, asked := observed.Hosts[host]; {
		case !asked:
			unreachable[host] = fact.ErrNotObserved
		case o.Err != nil:
			unreachable[host] = o.Err
		}
	}
	return unreachable
}
