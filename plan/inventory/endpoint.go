package inventory

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// Endpoint is the address that API clients connect to.
type Endpoint struct {
	Host string // DNS name or IP address
	Port int
	// Address is the IP address of e.Host. If e.Host is a name, kinstall adds the name with this
	// address to /etc/hosts on every host. Address is the zero value if the hosts must resolve the
	// name through DNS instead.
	Address netip.Addr
}

// String formats the endpoint as HOST:PORT. An IPv6 address is put in brackets.
func (e Endpoint) String() string {
	return net.JoinHostPort(e.Host, strconv.Itoa(e.Port))
}

// NodeEndpoint returns the address at which every node reaches the API without a Service.
func (inv *Inventory) NodeEndpoint() Endpoint {
	if inv.BalancesLocally() {
		return Endpoint{Host: LocalAddress, Port: inv.LoadBalancer.Port}
	}
	return inv.Cluster.Endpoint
}

func endpoint() schema.Kind {
	return schema.Parsed("HOST:PORT", func(_ schema.Env, s string) (Endpoint, *problem.Problem) { return parseEndpoint(s) })
}

// parseEndpoint parses HOST:PORT. It sets Endpoint.Address only if HOST is an IP address.
func parseEndpoint(s string) (Endpoint, *problem.Problem) {
	if strings.Contains(s, "://") {
		f := problem.InvalidEndpoint.New("%s is a URL; expected HOST:PORT.", problem.Quote(s))
		if u, err := url.Parse(s); err == nil && u.Port() != "" {
			f.Advise("Write %q.", u.Host)
		}
		return Endpoint{}, f
	}
	host, portText, err := net.SplitHostPort(s)
	if err != nil {
		f := problem.InvalidEndpoint.New("%s is not HOST:PORT.", problem.Quote(s))
		if addr, err := netip.ParseAddr(s); err == nil {
			return Endpoint{}, f.Advise("Add the port, like %q.", netip.AddrPortFrom(addr, 6443).String())
		}
		if schema.IsDNSName(s) {
			return Endpoint{}, f.Advise("Add the port, like \"%s:6443\".", s)
		}
		return Endpoint{}, f
	}
	p, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || p == 0 {
		return Endpoint{}, problem.InvalidEndpoint.New("%s is not a port in %s: expected 1 to 65535.", problem.Quote(portText), problem.Quote(s))
	}
	e := Endpoint{Host: host, Port: int(p)}
	if _, err := netip.ParseAddr(host); err == nil {
		addr, f := schema.MachineAddress(host)
		if f != nil {
			return Endpoint{}, f
		}
		// Use the canonical form, so that equal addresses compare equal.
		e.Host, e.Address = addr.String(), addr
		return e, nil
	}
	if !schema.IsDNSName(host) {
		return Endpoint{}, problem.InvalidEndpoint.New("%s is neither an IP address nor a DNS name in lower case.", problem.Quote(host))
	}
	if schema.OwnName(host) {
		return Endpoint{}, problem.InvalidEndpoint.New("%s refers to the local machine on every host, so it can't be the endpoint.", problem.Quote(host)).
			Advise("Use a dedicated name, like \"kubernetes.default.svc:8443\", or an IP address.")
	}
	return e, nil
}

// endpoint fills in the default endpoint and its address. It then checks that the inventory has a
// server on the endpoint's port, and that the API server certificates are valid for the endpoint.
func (r *rules) endpoint() {
	c := &r.inv.Cluster
	balancers, known := r.balancers()
	if !r.Good(&c.Endpoint) || !known || !r.rolesKnown() {
		return
	}
	masters := r.with(RoleMaster)
	if len(masters) == 0 || slices.ContainsFunc(r.hosts, func(h *hostDecl) bool { return !r.Good(&h.Name, &h.Address) }) {
		return
	}
	if !r.IsSet(&c.Endpoint) {
		switch {
		case len(balancers) > 0:
			c.Endpoint = endpointAt(r.balancerAddress(balancers), r.inv.LoadBalancer.Port)
		case len(masters) == 1 && r.inv.LoadBalancer == nil, r.inv.BalancesLocally():
			c.Endpoint = endpointAt(masters[0].Address, APIPort)
		case r.inv.LoadBalancer != nil:
			r.Report(problem.MissingEndpoint.At(r.Subject(nil, r.inv.LoadBalancer), "An external load balancer needs cluster.endpoint, which sets its address."))
		}
		return
	}
	if !c.Endpoint.Address.IsValid() { // the endpoint is a DNS name, so choose the address to map it to
		switch h := r.named(c.Endpoint.Host); {
		case h != nil:
			c.Endpoint.Address = h.Address
		case len(balancers) > 0:
			c.Endpoint.Address = r.balancerAddress(balancers)
		case len(masters) == 1 && r.inv.LoadBalancer == nil:
			c.Endpoint.Address = masters[0].Address
		}
	}
	if !r.endpointListens(balancers, masters) || !r.endpointFree() || !r.endpointResolves(masters) {
		return
	}
	r.endpointCovered(masters)
}

func endpointAt(addr netip.Addr, port int) Endpoint {
	return Endpoint{Host: addr.String(), Port: port, Address: addr}
}

// endpointListens checks that an API server or a load balancer listens on the endpoint's port. It
// can check that only if the endpoint is the VIP or a host of the inventory. It returns false after
// reporting an error.
func (r *rules) endpointListens(balancers, masters []*hostDecl) bool {
	e := &r.inv.Cluster.Endpoint
	at := r.Subject(e, &r.inv.Cluster)
	if vip := r.inv.VirtualAddress(); vip.IsValid() && e.Address == vip {
		if e.Port == r.inv.LoadBalancer.Port {
			return true
		}
		r.Report(problem.EndpointMismatch.At(at, "The endpoint's port is %d, but the load balancer behind %s listens on %d%s.",
			e.Port, vip, r.inv.LoadBalancer.Port, r.Elsewhere(&r.inv.LoadBalancer.Port)).
			Advise("Write %q, or set load_balancer.port = %d.", Endpoint{Host: e.Host, Port: r.inv.LoadBalancer.Port}, e.Port))
		return false
	}
	leads := func(h *hostDecl) bool { return h.Address == e.Address }
	i := slices.IndexFunc(r.hosts, leads)
	if i < 0 {
		return true // the endpoint is not a host of the inventory, so its port can't be checked
	}
	h := r.hosts[i]
	balanced, master := slices.ContainsFunc(balancers, leads), slices.ContainsFunc(masters, leads)
	switch {
	case balanced && e.Port == r.inv.LoadBalancer.ListenPort():
		return true
	case master && e.Port == APIPort:
		if len(masters) > 1 && !r.inv.BalancesLocally() {
			diag := problem.EndpointBypass.At(at, "The endpoint %q points only to %s.", e, h.called())
			if r.inv.LoadBalancer == nil {
				diag.Advise("Add a load_balancer block.")
			}
			r.Report(diag)
		}
		return true
	case r.inv.LoadBalancer != nil && r.inv.LoadBalancer.Kind == BalancerExternal:
		return true // the user's own load balancer may run on a host of the inventory
	case balanced:
		r.Report(problem.EndpointMismatch.At(at, "The endpoint's port is %d, but the load balancer on %s listens on %d%s.",
			e.Port, h.called(), r.inv.LoadBalancer.ListenPort(), r.Elsewhere(&r.inv.LoadBalancer.Port)).
			Advise("Write %q, or set load_balancer.port = %d.", Endpoint{Host: e.Host, Port: r.inv.LoadBalancer.ListenPort()}, e.Port))
	case master:
		diag := problem.EndpointMismatch.At(at, "The endpoint's port is %d, but the API server on %s listens on %d.", e.Port, h.called(), APIPort)
		r.Report(diag.Advise("Write %q, or add a load_balancer block with port = %d.", Endpoint{Host: e.Host, Port: APIPort}, e.Port))
	default:
		r.Report(problem.EndpointMismatch.At(at, "The endpoint points to %s, which is neither a load balancer nor a control-plane node.", h.called()).
			Advise("Use the address of a load balancer host or of a control-plane node."))
	}
	return false
}

// endpointFree checks that no registry or proxy has the same name as the endpoint. The endpoint's
// entry in /etc/hosts would redirect their traffic.
func (r *rules) endpointFree() bool {
	e, rt := &r.inv.Cluster.Endpoint, &r.inv.Runtime
	taken := map[string]string{}
	urlHost := func(s, what string) {
		if u, err := url.Parse(s); err == nil {
			taken[u.Hostname()] = what
		}
	}
	imageHost := func(reference, what string) {
		registry, _, _ := strings.Cut(reference, "/")
		host, _, _ := strings.Cut(registry, ":")
		taken[host] = what
	}
	for _, registry := range []string{"registry.k8s.io/", "ghcr.io/", "registry-1.docker.io/"} {
		imageHost(registry, "a registry of the cluster's own images")
	}
	imageHost(rt.SandboxImage, "the registry of runtime.sandbox_image")
	for _, said := range r.runtimesSaid() {
		if said.Proxy != nil {
			urlHost(said.Proxy.HTTP, "the runtime's proxy")
			urlHost(said.Proxy.HTTPS, "the runtime's proxy")
		}
		for _, registry := range said.Registries {
			imageHost(registry.Name+"/", "a registry of the runtime")
			for _, mirror := range registry.Mirrors {
				urlHost(mirror, "a mirror of a registry")
			}
		}
	}
	if what := taken[e.Host]; what != "" && e.Address.IsValid() && e.Host != e.Address.String() {
		r.Report(problem.InvalidEndpoint.At(r.Subject(e, &r.inv.Cluster), "%q is %s. As the endpoint, it would resolve to %s on every host.", e.Host, what, e.Address).
			Advise("Use a dedicated name, like \"kubernetes.default.svc:%d\".", e.Port))
		return false
	}
	return true
}

// endpointResolves checks an endpoint name that kinstall can't add to /etc/hosts, because it has no
// address for the name. Hosts must then resolve the name through DNS. The function rejects names
// that only the cluster DNS knows, such as kubernetes.default.svc. It assumes that other names
// resolve.
func (r *rules) endpointResolves(masters []*hostDecl) bool {
	c := &r.inv.Cluster
	if c.Endpoint.Address.IsValid() || !r.Good(&c.Domain) {
		return true
	}
	names := []string{"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc." + c.Domain}
	if !slices.Contains(names, c.Endpoint.Host) && !strings.HasSuffix(c.Endpoint.Host, "."+c.Domain) {
		return true
	}
	r.Report(problem.UnresolvedEndpoint.At(r.Subject(&c.Endpoint, c), "Hosts can't resolve %q, because only cluster DNS knows that name. With %d control-plane nodes and no load balancer host, kinstall has no address to map it to.", c.Endpoint.Host, len(masters)).
		Advise("Add a load_balancer block with hosts, or use an IP address: that of a control-plane node, or that of your own load balancer. Add your load balancer's address to cert_sans."))
	return false
}

// APIPort is where every API server listens.
const APIPort = 6443
