package inventory

import (
	"net/netip"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// DNS is the `dns` block, which configures cluster DNS.
type DNS struct {
	Kind    string // coredns | none; default coredns
	Version string // without v
	// Upstreams lists the DNS servers for names outside the cluster, as IP addresses with an
	// optional port. By default, CoreDNS uses the servers in its node's /etc/resolv.conf. The list
	// ["none"] turns off forwarding.
	Upstreams []string
	// Nodes is true if pods can resolve the names that kinstall adds to /etc/hosts on the hosts.
	Nodes bool
	// Stubs are the stub domains, in file order.
	Stubs []*Stub
	// Replicas is the number of CoreDNS pods. 0 means two, or one in a single-node cluster.
	Replicas int
	// PerNode adds a CoreDNS pod on each node, which answers the queries from that node.
	PerNode bool `json:",omitempty"`
	// Spread lists node labels that serve as topology keys. The pods are spread across the values
	// of these labels, and always across nodes.
	Spread []string
	// Plugins is Corefile text for the main server block. ServerBlocks is text that follows all blocks.
	Plugins, ServerBlocks string `json:",omitempty"`
}

// Extended reports whether the inventory adds its own text to the Corefile.
func (d DNS) Extended() bool { return d.Plugins != "" || d.ServerBlocks != "" }

// Stub is a domain that is forwarded to its own DNS servers.
type Stub struct {
	Zone    string   // "corp.example"
	Servers []string // IP addresses, with a port if it is not 53
}

func dnsBlock() *schema.Block {
	return &schema.Block{
		Name: "dns",
		Doc:  "Cluster DNS (CoreDNS).",
		Example: `dns {
  nodes     = true
  upstreams = ["192.0.2.53"]

  stub "corp.example" {
    servers = ["10.0.0.53", "10.0.0.54:5353"]
  }
}`,
		Attrs: []schema.Attr{
			{Name: "kind", Kind: schema.Choice("coredns", "none"), Fallback: `"coredns"`,
				Doc: "The cluster DNS server to install. With `none`, kinstall installs no cluster DNS."},
			{Name: "version", Kind: schema.Text("version", upstream.AtLeast("CoreDNS", "1.11.0", "")), Fallback: schema.Quoted(upstream.DefaultCoreDNS),
				Doc: "CoreDNS version, without a leading v."},
			{Name: "upstreams", Kind: upstreams(), Computed: "the servers in /etc/resolv.conf of the node that runs the pod",
				Doc:     "DNS servers for names outside the cluster: IP addresses, with a port if it is not 53. With `[\"none\"]` or an empty list, such names don't resolve.",
				Example: `["192.0.2.53"]`},
			{Name: "nodes", Kind: schema.Boolean(), Fallback: `false`,
				Doc:     "If `true`, pods can resolve the names of the hosts and of the endpoint, as hosts do through /etc/hosts. CoreDNS learns of an added or removed host within two minutes, without a restart unless you set plugins or server_blocks.",
				Example: `true`},
			{Name: "replicas", Kind: schema.Number(1, 100), Computed: "2, or 1 in a single-node cluster",
				Doc:     "Number of CoreDNS pods, not counting those of per_node. They run on different nodes if there are enough nodes.",
				Example: `3`},
			{Name: "per_node", Kind: schema.Boolean(),
				Doc:     "If `true`, each node also runs a CoreDNS pod for its own pods, so their lookups don't depend on another node. Requires Kubernetes 1.34 or newer. See [CoreDNS on each node](../guides/networks.md#coredns-on-each-node).",
				Example: `true`},
			{Name: "spread", Kind: schema.List("label keys", anyLabelKey, false),
				Doc:     "Node labels to use as topology keys. The pods are spread as evenly as possible across the values of these labels, and always across nodes.",
				Example: `["topology.kubernetes.io/zone"]`},
			{Name: "plugins", Kind: schema.Text("Corefile text", pluginsText),
				Doc:     "Lines for CoreDNS's main server block. See [Corefile additions](../guides/networks.md#corefile-additions).",
				Example: `"rewrite name git.example.com gitea.dev.svc.cluster.local"`},
			{Name: "server_blocks", Kind: schema.Text("Corefile text", corefileText),
				Doc:     "Whole server blocks for the Corefile.",
				Example: `"lab.example:53 {\n  forward . 10.0.0.53\n}"`},
		},
		Blocks: []*schema.Block{stubBlock()},
	}
}

func stubBlock() *schema.Block {
	return &schema.Block{
		Name:   "stub",
		Doc:    "A stub domain. CoreDNS forwards the domain and its subdomains to other DNS servers. Reverse zones such as `10.in-addr.arpa` also work.",
		Many:   true,
		Unique: true,
		Label: &schema.Label{Name: "DOMAIN", Doc: "The domain. It must not be the cluster domain, or a parent or subdomain of it.",
			Kind: schema.Text("DNS domain", schema.DomainName), Field: "Zone"},
		Field: "Stubs",
		Example: `stub "corp.example" {
  servers = ["10.0.0.53", "10.0.0.54:5353"]
}`,
		Attrs: []schema.Attr{
			{Name: "servers", Kind: nameServers(), Required: true,
				Doc:     "The domain's DNS servers: IP addresses that pods can reach, with a port if it is not 53.",
				Example: `["10.0.0.53", "10.0.0.54:5353"]`},
		},
	}
}

// dns checks that the DNS servers are usable, and that no stub domain overlaps with the cluster
// domain.
func (r *rules) dns() {
	dns := &r.inv.DNS
	if r.IsSet(&dns.Upstreams) && r.Good(&dns.Upstreams) {
		r.nameServers(&dns.Upstreams, dns, dns.Upstreams)
	}
	for _, s := range dns.Stubs {
		if r.Good(&s.Servers) {
			r.nameServers(&s.Servers, s, s.Servers)
			if len(s.Servers) == 0 {
				r.Report(problem.NoNameServer.At(r.Subject(&s.Servers, s), "The domain %q has no DNS servers.", s.Zone))
			}
		}
		if domain := r.inv.Cluster.Domain; r.Good(&s.Zone, &r.inv.Cluster.Domain) && (within(s.Zone, domain) || within(domain, s.Zone)) {
			r.Report(problem.ClusterDomain.At(r.Subject(&s.Zone, s), "The stub domain overlaps with the cluster domain %q%s. Queries for Services would go to other DNS servers.", domain, r.Elsewhere(&r.inv.Cluster.Domain)))
		}
	}
	if dns.Nodes && hostsPlugin.MatchString(dns.Plugins) {
		r.Report(problem.ConflictingAttributes.At(r.Subject(&dns.Plugins, dns), "CoreDNS allows the plugin hosts only once in a block, and nodes = true already uses it.").
			Advise("Move the entries to a block for their domain in server_blocks, or remove nodes."))
	}
	if version := &r.inv.Cluster.Version; dns.PerNode && r.Good(version) && MinorOf(*version) == "1.33" {
		r.Report(problem.UnsupportedVersion.At(r.Subject(&dns.PerNode, dns), "per_node requires Kubernetes 1.34 or newer, but the cluster has version %s%s.", *version, r.Elsewhere(version)).
			Advise("Remove per_node, or upgrade the cluster."))
	}
	r.withoutDNS()
}

// withoutDNS reports CoreDNS settings if CoreDNS is not installed.
func (r *rules) withoutDNS() {
	dns := &r.inv.DNS
	if !r.Good(&dns.Kind) || dns.Kind != "none" {
		return
	}
	for _, s := range dns.Stubs {
		r.Report(problem.ForeignAttribute.At(r.Subject(s, s), "This block has no effect, because kind = \"none\" installs no cluster DNS.").Advise("Remove the stub block."))
	}
	// Accept an attribute that is set to its default, because Resolved writes all defaults.
	report := func(c *problem.Class, ptr any, changed bool) {
		if changed && r.IsSet(ptr) {
			r.Report(c.At(r.Subject(ptr, dns), "This attribute has no effect, because kind = \"none\" installs no cluster DNS.").Advise("Remove the attribute."))
		}
	}
	report(problem.ForeignAttribute, &dns.Nodes, dns.Nodes)
	report(problem.ForeignAttribute, &dns.Replicas, dns.Replicas != 0)
	report(problem.ForeignAttribute, &dns.PerNode, dns.PerNode)
	report(problem.ForeignAttribute, &dns.Spread, len(dns.Spread) > 0)
	report(problem.ForeignAttribute, &dns.Plugins, dns.Plugins != "")
	report(problem.ForeignAttribute, &dns.ServerBlocks, dns.ServerBlocks != "")
	// These are only warnings, because existing inventories may have them.
	report(problem.IdleFlag, &dns.Upstreams, len(dns.Upstreams) > 0)
	report(problem.IdleFlag, &dns.Version, dns.Version != upstream.DefaultCoreDNS)
}

// within reports whether the first domain equals the second domain or is a subdomain
// of it.
func within(domain, other string) bool {
	return domain == other || strings.HasSuffix(domain, "."+other)
}

// maxNameServers is the maximum number of DNS servers that the forward plugin of CoreDNS accepts.
const maxNameServers = 15

// nameServers checks that a list of DNS servers is not too long. It also rejects addresses in the
// service network, because CoreDNS could then forward queries to itself.
func (r *rules) nameServers(ptr, target any, servers []string) {
	if len(servers) > maxNameServers {
		r.Report(problem.NoNameServer.At(r.Subject(ptr, target), "There are %d DNS servers; CoreDNS accepts at most %d.", len(servers), maxNameServers))
	}
	for i, server := range servers {
		addr, err := netip.ParseAddr(server)
		if ap, portErr := netip.ParseAddrPort(server); portErr == nil {
			addr, err = ap.Addr(), nil
		}
		if err != nil {
			continue // the element is "none", not an address
		}
		for _, s := range r.stacks() {
			if r.hasServices(s) && s.services.Contains(addr) {
				r.Report(problem.NetworkOverlap.At(r.Subject(ptr, target, i), "The DNS server %s is inside %s %s%s. That address is cluster DNS itself, or a Service that depends on it.",
					server, s.serviceCIDR, s.services, r.Elsewhere(s.services)))
			}
		}
	}
}

// noUpstream is the value of dns.upstreams that turns off forwarding. It must be the only element
// of the list.
const noUpstream = "none"

// upstreams returns the attribute type for dns.upstreams, a list of DNS servers. An empty list is
// stored as ["none"], to distinguish it from an unset attribute.
func upstreams() schema.Kind {
	return schema.Kind{
		Name: "list of DNS servers",
		Want: cty.List(cty.String),
		Set: func(_ schema.Env, v cty.Value, dst any) []*problem.Problem {
			if v.LengthInt() == 0 {
				*dst.(*[]string) = []string{noUpstream}
				return nil
			}
			alone := v.LengthInt() == 1
			return schema.SetList(v, dst, false, func(_ int, s string) (string, *problem.Problem) {
				if s == noUpstream && alone {
					return s, nil
				}
				return nameServer(s)
			})
		},
	}
}

func nameServers() schema.Kind {
	return schema.ListOf("DNS servers", false, func(_ schema.Env, s string) (string, *problem.Problem) { return nameServer(s) })
}

// nameServer accepts an IP address that pods can reach, with an optional port. It returns the
// canonical form, which is safe to write into a Corefile.
func nameServer(s string) (string, *problem.Problem) {
	var addr netip.Addr
	var port uint16
	if a, err := netip.ParseAddr(s); err == nil {
		addr = a
	} else if ap, err := netip.ParseAddrPort(s); err == nil && ap.Port() != 0 {
		addr, port = ap.Addr(), ap.Port()
	} else {
		return s, problem.InvalidAddress.New("%s is not the address of a DNS server: expected an IP address, with a port if it is not 53.", problem.Quote(s)).
			Advise("Write it like \"192.0.2.53\" or \"[2001:db8::53]:5353\". upstreams = [\"none\"] turns off forwarding.")
	}
	switch {
	case addr.Zone() != "":
		return s, schema.ZoneProblem(s)
	case addr.Is4In6():
		return s, problem.InvalidAddress.New("%s is an IPv4 address mapped into IPv6.", problem.Quote(s)).Advise("Write %q.", addr.Unmap())
	case addr.IsLoopback():
		return s, problem.InvalidAddress.New("%s is a loopback address. CoreDNS runs in a pod, so it would query itself.", problem.Quote(s)).
			Advise("Use the DNS server that the host's resolver forwards to (`resolvectl status` on a host shows it), or remove upstreams.")
	case addr.IsUnspecified(), addr.IsMulticast(), addr == netip.AddrFrom4([4]byte{255, 255, 255, 255}), addr.Is6() && addr.IsLinkLocalUnicast():
		return s, problem.InvalidAddress.New("%s is not an address that a pod can reach.", problem.Quote(s)).
			Advise("Write it like \"192.0.2.53\" or \"[2001:db8::53]:5353\". upstreams = [\"none\"] turns off forwarding.")
	case port != 0:
		return netip.AddrPortFrom(addr, port).String(), nil
	}
	return addr.String(), nil
}
