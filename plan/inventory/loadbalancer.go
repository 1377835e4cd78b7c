package inventory

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/zclconf/go-cty/cty"
)

// The kinds of load balancers.
const (
	BalancerNginx    = "nginx"    // nginx with its stream module, on some hosts
	BalancerHAProxy  = "haproxy"  // HAProxy in TCP mode, on some hosts
	BalancerLocal    = "local"    // HAProxy on each node, for that node's own components
	BalancerExternal = "external" // the user's own load balancer, which kinstall does not install
)

// BalancerKinds returns all kinds of load balancers.
func BalancerKinds() []string { return append(installedBalancers(), BalancerExternal) }

// installedBalancers returns the types of load balancers that kinstall installs itself.
func installedBalancers() []string { return append(sharedBalancers(), BalancerLocal) }

// sharedBalancers returns the types of load balancers that run only on the hosts in
// load_balancer.hosts. The other hosts reach the API through these hosts.
func sharedBalancers() []string { return []string{BalancerNginx, BalancerHAProxy} }

// LocalAddress is the address on which each node's own load balancer listens (BalancerLocal).
const LocalAddress = "127.0.0.1"

// LoadBalancer is the `load_balancer "KIND"` block.
type LoadBalancer struct {
	Kind  string   // one of BalancerKinds
	Hosts []string // names of the hosts that run the load balancer; empty for BalancerLocal and BalancerExternal
	Port  int      // default 8443; 7443 for BalancerLocal; 0 for BalancerExternal
	// Weights maps the name of a control-plane node to its weight, from 1 to 256. The default is 1.
	Weights map[string]int
	Timeout time.Duration // idle timeout of connections; default 1h
	// VirtualAddress is the virtual IP (VIP), which fails over between Hosts. It is zero if there
	// is none.
	VirtualAddress netip.Addr
	// Listeners are the user's additional services, in file order.
	Listeners []*Listener
	// RouterID is VRRP's virtual router ID (1 to 255), which must be unique in the hosts' local
	// network. The default is the last byte of the VIP.
	RouterID int
}

// Balances reports whether the host runs a load balancer for other hosts.
func (inv *Inventory) Balances(name string) bool {
	return inv.LoadBalancer != nil && slices.Contains(inv.LoadBalancer.Hosts, name)
}

// BalancesLocally reports whether each node has a load balancer of its own.
func (inv *Inventory) BalancesLocally() bool {
	return inv.LoadBalancer != nil && inv.LoadBalancer.Kind == BalancerLocal
}

// VirtualAddress returns the load balancer's VIP, or the zero address.
func (inv *Inventory) VirtualAddress() netip.Addr {
	if inv.LoadBalancer == nil {
		return netip.Addr{}
	}
	return inv.LoadBalancer.VirtualAddress
}

func loadBalancerBlock() *block {
	return &block{
		name: "load_balancer",
		doc:  "A layer-4 load balancer in front of the API servers, for users and for components on workers. Components on a control-plane node use the API server on their own host. Without this block, a cluster with three or more control-plane nodes uses the kind `local`. A smaller cluster gets no load balancer, and clients connect to cluster.endpoint. That is either the only control-plane node, or your own load balancer, which kinstall does not check. To choose a kind, see [High availability](../guides/high-availability.md).",
		label: &label{name: "KIND", doc: "`nginx`: nginx with its stream module, on the listed hosts. `haproxy`: HAProxy on the listed hosts, with a readiness check of each API server. `local`: HAProxy on every node, for that node only, so no node depends on another host's load balancer; users connect to cluster.endpoint. `external`: your own load balancer at cluster.endpoint; kinstall checks that each API server is reachable through it.",
			kind: choice(BalancerKinds()...)},
		example: `load_balancer "nginx" {
  hosts = ["emei"]
  port  = 8443
}`,
		attrs: []attr{
			{name: "hosts", kind: list("host names", hostName, false), required: true, labels: sharedBalancers(),
				doc:     "Hosts that run the load balancer. Unless you set cluster.endpoint, clients connect to vip, or to the first host if there is no vip. The first host has the highest priority for the vip.",
				example: `["emei"]`},
			{name: "port", kind: port(), fallback: `8443`, labels: sharedBalancers(),
				doc: "The port for the API. On a control-plane node it can't be 6443, which the API server uses."},
			{name: "port", kind: port(), fallback: `7443`, labels: []string{BalancerLocal},
				doc: "The port for the API, on 127.0.0.1 of each node."},
			{name: "weights", kind: weights(), labels: installedBalancers(),
				doc:     "Relative weights of the API servers, by host name. A host that is not listed has the weight 1.",
				example: `{ emei = 2 }`},
			{name: "timeout", kind: silence(), fallback: `"1h"`, labels: installedBalancers(),
				doc: "Idle timeout: a connection is closed after this time without traffic in either direction. Kubernetes clients send a keepalive every 30 s."},
			{name: "vip", kind: address(), labels: sharedBalancers(),
				field:   "VirtualAddress",
				doc:     "A virtual IP (VIP). keepalived moves it to another load balancer host when its current host fails. It must be an unused address in the hosts' network. Clients connect to it unless you set cluster.endpoint. See [High availability](../guides/high-availability.md#a-virtual-address).",
				example: `"10.27.53.40"`},
			{name: "router_id", kind: number(1, 255), labels: sharedBalancers(), computed: "the last byte of vip",
				doc:     "VRRP's virtual router ID. Each VIP on the same link needs a different ID.",
				example: `40`},
		},
		blocks: []*block{listenBlock()},
	}
}

// localFrom is the minimum number of control-plane nodes for which BalancerLocal is the default
// load balancer.
const localFrom = 3

// completeBalancer fills in the load balancer's defaults. If the inventory has no load_balancer
// block and at least three control-plane nodes (localFrom), each node gets its own load balancer.
// Users still connect to cluster.endpoint.
func (d *decoder) completeBalancer(inv *Inventory, hosts []*hostDecl) {
	lb := inv.LoadBalancer
	if lb == nil {
		masters := 0
		for _, h := range hosts {
			if h.Has(RoleMaster) {
				masters++
			}
		}
		if masters >= localFrom && !d.hostsUnknown {
			inv.LoadBalancer = &LoadBalancer{Kind: BalancerLocal}
		}
		return
	}
	if !d.isSet(&lb.RouterID) && lb.VirtualAddress.IsValid() {
		bytes := lb.VirtualAddress.AsSlice()
		lb.RouterID = max(int(bytes[len(bytes)-1]), 1)
	}
	for _, l := range lb.Listeners {
		if !d.isSet(&l.TargetPort) {
			l.TargetPort, d.bad[&l.TargetPort] = l.Port, d.bad[&l.Port]
		}
	}
}

func (r *rules) loadBalancer() {
	lb := r.inv.LoadBalancer
	if lb == nil {
		return
	}
	if r.isSet(&lb.Hosts) && r.good(&lb.Hosts) && len(lb.Hosts) == 0 {
		r.bad[&lb.Hosts] = true
		r.report(unknownHost.at(r.subject(&lb.Hosts, lb), "The list of the load balancer's hosts is empty.").advise("List at least one host, or remove the block."))
	}
	for i, name := range lb.Hosts {
		if h := r.lookUp(name, &lb.Hosts, lb, i); h != nil {
			r.balancerPort(h)
		}
	}
	if r.good(&lb.Kind) && lb.Kind == BalancerLocal {
		for _, h := range r.hosts {
			if r.good(&h.Roles) && h.IsNode() && !r.balancerPort(h) {
				break // one diagnostic is enough for all nodes
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(lb.Weights)) {
		if h := r.lookUp(name, &lb.Weights, lb, name); h != nil && r.good(&h.Roles) && !h.Has(RoleMaster) {
			r.report(unknownHost.at(r.subject(&lb.Weights, lb, name), "%s is not a control-plane node, so it can't have a weight.", h.called()))
		}
	}
}

// lookUp returns the host with the given name. If there is no such host, it reports an error and
// returns nil. The other arguments locate the name in the inventory for that error, as in
// rules.subject.
func (r *rules) lookUp(name string, ptr, target, element any) *hostDecl {
	h := r.named(name)
	if h != nil || r.hostsUnknown || slices.ContainsFunc(r.hosts, func(h *hostDecl) bool { return !r.good(&h.Name) }) {
		return h
	}
	names := make([]string, 0, len(r.hosts))
	for _, h := range r.hosts {
		names = append(names, h.Name)
	}
	diag := unknownHost.at(r.subject(ptr, target, element), "There is no host %q.", name)
	r.report(diag.suggest(name, names))
	r.bad[ptr] = true
	return nil
}

// balancerPort checks that the load balancer's port is free on h. If the port is in use, it reports
// the conflict and returns false.
func (r *rules) balancerPort(h *hostDecl) bool {
	lb := r.inv.LoadBalancer
	if !r.good(&lb.Port, &h.Roles, &h.SSH.Port) {
		return true
	}
	if by := takenPorts(h)[lb.Port]; by != "" {
		r.report(portConflict.at(r.subject(&lb.Port, lb), "Port %d of %s is used by %s.", lb.Port, h.called(), by))
		return false
	}
	return true
}

// balancers returns the load balancer's hosts. ok is false if an earlier error makes it impossible
// to determine them.
func (r *rules) balancers() (hosts []*hostDecl, ok bool) {
	lb := r.inv.LoadBalancer
	if lb == nil || r.good(&lb.Kind) && (lb.Kind == BalancerLocal || lb.Kind == BalancerExternal) {
		return nil, true
	}
	if !r.good(&lb.Kind, &lb.Hosts, &lb.Port, &lb.VirtualAddress) || len(lb.Hosts) == 0 {
		return nil, false
	}
	for _, name := range lb.Hosts {
		h := r.named(name)
		if h == nil || !r.good(&h.Address) {
			return nil, false
		}
		hosts = append(hosts, h)
	}
	return hosts, true
}

// balancerAddress returns the VIP, or the first host's address if there is no VIP.
func (r *rules) balancerAddress(balancers []*hostDecl) netip.Addr {
	if vip := r.inv.VirtualAddress(); vip.IsValid() {
		return vip
	}
	return balancers[0].Address
}

// carriesBalancer reports whether h runs the load balancer. It also returns true if an earlier
// error makes it impossible to tell.
func (r *rules) carriesBalancer(h *hostDecl) bool {
	lb := r.inv.LoadBalancer
	return lb != nil && (!r.good(&lb.Kind, &lb.Hosts, &h.Name) || slices.Contains(lb.Hosts, h.Name))
}

// The function silence returns the attribute type for the load balancer's idle timeout. The maximum
// is 24 days, because HAProxy stores the timeout as a 31-bit number of milliseconds.
func silence() kind { return durationWithin(time.Minute, 24*24*time.Hour) }

// weights returns the attribute type for a map from host names to load balancer weights.
func weights() kind {
	const most = 256 // HAProxy's maximum
	return mapOf("map of host names to numbers", hostName, false, func(_ env, s string) (int, *problem) {
		v, err := cty.ParseNumberVal(s)
		if err != nil {
			return 0, problemf(outOfRange, "%s is not a number.", quote(s))
		}
		n, f := wholeNumber(v, 1, most)
		return int(n), f
	})
}
