package inventory

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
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
	// Redirected is true if Port is the API servers' own. The hosts then redirect the VIP's port to ListenPort.
	Redirected bool `json:",omitempty"`
}

// ListenPort returns the port on which the load balancer's process listens.
func (lb *LoadBalancer) ListenPort() int {
	if lb.Redirected {
		return 8443
	}
	return lb.Port
}

// Balances reports whether the host runs a load balancer for other hosts.
func (inv *Inventory) Balances(name string) bool {
	return inv.LoadBalancer != nil && slices.Contains(inv.LoadBalancer.Hosts, name)
}

// BalancesLocally reports whether each node has a load balancer of its own.
func (inv *Inventory) BalancesLocally() bool {
	return inv.LoadBalancer != nil && inv.LoadBalancer.Kind == BalancerLocal
}

func loadBalancerBlock() *schema.Block {
	return &schema.Block{
		Name: "load_balancer",
		Doc:  "A layer-4 load balancer in front of the API servers, for users and for components on workers. Components on a control-plane node use the API server on their own host. Without this block, a cluster with three or more control-plane nodes uses the kind `local`, and so does one with two and without cluster.endpoint. Any other cluster gets no load balancer, and clients connect to cluster.endpoint. That is either the only control-plane node, or your own load balancer, which kinstall does not check. To choose a kind, see [High availability](../guides/high-availability.md).",
		Label: &schema.Label{Name: "KIND", Doc: "`nginx`: nginx with its stream module, on the listed hosts. `haproxy`: HAProxy on the listed hosts, with a readiness check of each API server. `local`: HAProxy on every node, for that node only, so no node depends on another host's load balancer; users connect to cluster.endpoint. `external`: your own load balancer at cluster.endpoint; kinstall checks that each API server is reachable through it.",
			Kind: schema.Choice(BalancerKinds()...)},
		Example: `load_balancer "nginx" {
  hosts = ["emei"]
  port  = 8443
}`,
		Attrs: []schema.Attr{
			{Name: "hosts", Kind: schema.List("host names", schema.HostName, false), Required: true, Labels: sharedBalancers(),
				Doc:     "Hosts that run the load balancer. Unless you set cluster.endpoint, clients connect to vip, or to the first host if there is no vip. The first host has the highest priority for the vip.",
				Example: `["emei"]`},
			{Name: "port", Kind: schema.Port(), Fallback: `8443`, Labels: sharedBalancers(),
				Doc: "The port for the API. On control-plane nodes, 6443 needs a `vip`. The load balancer then listens on 8443, and iptables rules redirect the virtual IP's port 6443 to it."},
			{Name: "port", Kind: schema.Port(), Fallback: `7443`, Labels: []string{BalancerLocal},
				Doc: "The port for the API, on 127.0.0.1 of each node."},
			{Name: "weights", Kind: weights(), Labels: installedBalancers(),
				Doc:     "Relative weights of the API servers, by host name. A host that is not listed has the weight 1.",
				Example: `{ emei = 2 }`},
			{Name: "timeout", Kind: silence(), Fallback: `"1h"`, Labels: installedBalancers(),
				Doc: "Idle timeout: a connection is closed after this time without traffic in either direction. Kubernetes clients send a keepalive every 30 s."},
			{Name: "vip", Kind: schema.Address(), Labels: sharedBalancers(),
				Field:   "VirtualAddress",
				Doc:     "A virtual IP (VIP). keepalived moves it to another load balancer host when its current host fails. It must be an unused address in the hosts' network. Clients connect to it unless you set cluster.endpoint. See [High availability](../guides/high-availability.md#a-virtual-address).",
				Example: `"10.27.53.40"`},
			{Name: "router_id", Kind: schema.Number(1, 255), Labels: sharedBalancers(), Computed: "the last byte of vip",
				Doc:     "VRRP's virtual router ID. Each VIP on the same link needs a different ID.",
				Example: `40`},
		},
		Blocks: []*schema.Block{listenBlock()},
	}
}

// localFrom is the minimum number of control-plane nodes for which BalancerLocal is the default
// load balancer.
const localFrom = 3

// completeBalancer fills in the load balancer's defaults. If the inventory has no load_balancer
// block and at least three control-plane nodes (localFrom), each node gets its own load balancer.
// Users still connect to cluster.endpoint. Two control-plane nodes get the same if there is no
// endpoint, so that a cluster that loses one of three keeps what it has.
func (d *decoder) completeBalancer(inv *Inventory, hosts []*hostDecl) {
	lb := inv.LoadBalancer
	if lb == nil {
		masters := 0
		for _, h := range hosts {
			if h.Has(RoleMaster) {
				masters++
			}
		}
		if (masters >= localFrom || masters == 2 && !d.IsSet(&inv.Cluster.Endpoint)) && !d.hostsUnknown {
			inv.LoadBalancer = &LoadBalancer{Kind: BalancerLocal}
		}
		return
	}
	if !d.IsSet(&lb.RouterID) && lb.VirtualAddress.IsValid() {
		bytes := lb.VirtualAddress.AsSlice()
		lb.RouterID = max(int(bytes[len(bytes)-1]), 1)
	}
	for _, l := range lb.Listeners {
		if !d.IsSet(&l.TargetPort) {
			l.TargetPort, d.Bad[&l.TargetPort] = l.Port, d.Bad[&l.Port]
		}
	}
}

func (r *rules) loadBalancer() {
	lb := r.inv.LoadBalancer
	if lb == nil {
		return
	}
	if r.IsSet(&lb.Hosts) && r.Good(&lb.Hosts) && len(lb.Hosts) == 0 {
		r.Bad[&lb.Hosts] = true
		r.Report(problem.UnknownHost.At(r.Subject(&lb.Hosts, lb), "The list of the load balancer's hosts is empty.").Advise("List at least one host, or remove the block."))
	}
	free := true // one diagnostic is enough for all hosts
	for i, name := range lb.Hosts {
		if h := r.lookUp(name, &lb.Hosts, lb, i); h != nil && free {
			free = r.balancerPort(h)
		}
	}
	if r.Good(&lb.Kind) && lb.Kind == BalancerLocal {
		for _, h := range r.hosts {
			if r.Good(&h.Roles) && h.IsNode() && !r.balancerPort(h) {
				break // one diagnostic is enough for all nodes
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(lb.Weights)) {
		if h := r.lookUp(name, &lb.Weights, lb, name); h != nil && r.Good(&h.Roles) && !h.Has(RoleMaster) {
			r.Report(problem.UnknownHost.At(r.Subject(&lb.Weights, lb, name), "%s is not a control-plane node, so it can't have a weight.", h.called()))
		}
	}
}

// lookUp returns the host with the given name. If there is no such host, it reports an error and
// returns nil. The other arguments locate the name in the inventory for that error, as in
// rules.subject.
func (r *rules) lookUp(name string, ptr, target, element any) *hostDecl {
	h := r.named(name)
	if h != nil || r.hostsUnknown || slices.ContainsFunc(r.hosts, func(h *hostDecl) bool { return !r.Good(&h.Name) }) {
		return h
	}
	names := make([]string, 0, len(r.hosts))
	for _, h := range r.hosts {
		names = append(names, h.Name)
	}
	diag := problem.UnknownHost.At(r.Subject(ptr, target, element), "There is no host %q.", name)
	r.Report(diag.Suggest(name, names))
	r.Bad[ptr] = true
	return nil
}

// balancerPort checks that the load balancer's port is free on h. If the port is in use, it reports
// the conflict and returns false.
func (r *rules) balancerPort(h *hostDecl) bool {
	lb := r.inv.LoadBalancer
	if !r.Good(&lb.Port, &h.Roles, &h.SSH.Port) {
		return true
	}
	lb.Redirected = lb.Redirected || lb.Port == APIPort && h.Has(RoleMaster) && r.IsSet(&lb.VirtualAddress)
	if by := takenPorts(h)[lb.ListenPort()]; by != "" {
		conflict := problem.PortConflict.At(r.Subject(&lb.Port, lb), "Port %d of %s is used by %s.", lb.ListenPort(), h.called(), by)
		if lb.ListenPort() == APIPort {
			conflict = conflict.Advise("Choose another port, or set vip.")
		}
		r.Report(conflict)
		return false
	}
	return true
}

// balancers returns the load balancer's hosts. ok is false if an earlier error makes it impossible
// to determine them.
func (r *rules) balancers() (hosts []*hostDecl, ok bool) {
	lb := r.inv.LoadBalancer
	if lb == nil || r.Good(&lb.Kind) && (lb.Kind == BalancerLocal || lb.Kind == BalancerExternal) {
		return nil, true
	}
	if !r.Good(&lb.Kind, &lb.Hosts, &lb.Port, &lb.VirtualAddress) || len(lb.Hosts) == 0 {
		return nil, false
	}
	for _, name := range lb.Hosts {
		h := r.named(name)
		if h == nil || !r.Good(&h.Address) {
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
	return lb != nil && (!r.Good(&lb.Kind, &lb.Hosts, &h.Name) || slices.Contains(lb.Hosts, h.Name))
}

// silence returns the attribute type for the load balancer's idle timeout. The maximum
// is 24 days, because HAProxy stores the timeout as a 31-bit number of milliseconds.
func silence() schema.Kind { return schema.DurationWithin(time.Minute, 24*24*time.Hour) }

// weights returns the attribute type for a map from host names to load balancer weights.
func weights() schema.Kind {
	const most = 256 // HAProxy's maximum
	return schema.MapOf("map of host names to numbers", schema.HostName, false, func(_ schema.Env, s string) (int, *problem.Problem) {
		v, err := cty.ParseNumberVal(s)
		if err != nil {
			return 0, problem.OutOfRange.New("%s is not a number.", problem.Quote(s))
		}
		n, f := schema.WholeNumber(v, 1, most)
		return int(n), f
	})
}
