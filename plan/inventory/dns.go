package inventory

import (
	"net/netip"
	"strings"

	"github.com/zclconf/go-cty/cty"
)

// DNS is the `dns` block: the cluster's name service.
type DNS struct {
	Kind    string // coredns | none; default coredns
	Version string // without v
	// Upstreams answer for names outside the cluster: IP addresses, with a port
	// if it is not 53. Default: those in the /etc/resolv.conf of the node the
	// name service happens to run on. The one word "none" leaves such names
	// unanswered, for clusters without a name server to ask.
	Upstreams []string
	// Nodes has pods resolve the names that stand in every host's /etc/hosts.
	Nodes bool
	// Stubs are domains with name servers of their own, in the order of the file.
	Stubs []*Stub
	// Replicas is how many pods there are; 0 for two, or one where there is one
	// node.
	Replicas int
	// Spread are labels of nodes over whose values the pods are spread as evenly as
	// nodes allow, besides over the nodes themselves.
	Spread []string
}

// Stub is a domain that name servers of its own answer for.
type Stub struct {
	Zone    string   // "corp.example"
	Servers []string // IP addresses, with a port if it is not 53
}

func dnsBlock() *block {
	return &block{
		name: "dns",
		doc:  "Cluster DNS (CoreDNS).",
		example: `dns {
  nodes     = true
  upstreams = ["192.0.2.53"]

  stub "corp.example" {
    servers = ["10.0.0.53", "10.0.0.54:5353"]
  }
}`,
		attrs: []attr{
			{name: "kind", kind: choice("coredns", "none"), fallback: `"coredns"`,
				doc: "`none` installs no cluster DNS."},
			{name: "version", kind: text("version", atLeast("CoreDNS", "1.11.0", "")), fallback: quoted(defaultCoreDNS),
				doc: "CoreDNS version, without a leading v."},
			{name: "upstreams", kind: upstreams(), computed: "the servers in /etc/resolv.conf of the node that runs the pod",
				doc:     "DNS servers for names outside the cluster: IP addresses, with a port if it is not 53. With `[\"none\"]` or an empty list, such names don't resolve.",
				example: `["192.0.2.53"]`},
			{name: "nodes", kind: boolean(), fallback: `false`,
				doc:     "If `true`, pods can resolve the names of the hosts and of the endpoint, as hosts do through /etc/hosts. CoreDNS learns of an added or removed host within two minutes, without a restart.",
				example: `true`},
			{name: "replicas", kind: number(1, 100), computed: "2, or 1 in a single-node cluster",
				doc:     "Number of CoreDNS pods. They run on different nodes if there are enough nodes.",
				example: `3`},
			{name: "spread", kind: list("label keys", anyLabelKey, false),
				doc:     "Node labels to use as topology keys. The pods are spread as evenly as possible across the values of these labels, and always across nodes.",
				example: `["topology.kubernetes.io/zone"]`},
		},
		blocks: []*block{stubBlock()},
	}
}

func stubBlock() *block {
	return &block{
		name:   "stub",
		doc:    "A stub domain. CoreDNS forwards the domain and its subdomains to other DNS servers. Reverse zones such as `10.in-addr.arpa` also work.",
		many:   true,
		unique: true,
		label: &label{name: "DOMAIN", doc: "The domain. It must not be the cluster domain, or a parent or subdomain of it.",
			kind: text("DNS domain", domainName), field: "Zone"},
		field: "Stubs",
		example: `stub "corp.example" {
  servers = ["10.0.0.53", "10.0.0.54:5353"]
}`,
		attrs: []attr{
			{name: "servers", kind: nameServers(), required: true,
				doc:     "The domain's DNS servers: IP addresses that pods can reach, with a port if it is not 53.",
				example: `["10.0.0.53", "10.0.0.54:5353"]`},
		},
	}
}

// dns checks that the name servers can answer, and that no stub is the cluster's own domain.
func (r *rules) dns() {
	dns := &r.inv.DNS
	if r.isSet(&dns.Upstreams) && r.good(&dns.Upstreams) {
		r.nameServers(&dns.Upstreams, dns, dns.Upstreams)
	}
	for _, s := range dns.Stubs {
		if r.good(&s.Servers) {
			r.nameServers(&s.Servers, s, s.Servers)
			if len(s.Servers) == 0 {
				r.report(noNameServer.at(r.subject(&s.Servers, s), "The domain %q has no DNS servers.", s.Zone))
			}
		}
		if domain := r.inv.Cluster.Domain; r.good(&s.Zone, &r.inv.Cluster.Domain) && (within(s.Zone, domain) || within(domain, s.Zone)) {
			r.report(clusterDomain.at(r.subject(&s.Zone, s), "The stub domain overlaps with the cluster domain %q%s. Queries for Services would go to other DNS servers.", domain, r.elsewhere(&r.inv.Cluster.Domain)))
		}
	}
	r.withoutDNS()
}

// withoutDNS finds what is asked of a name service that is not installed.
func (r *rules) withoutDNS() {
	dns := &r.inv.DNS
	if !r.good(&dns.Kind) || dns.Kind != "none" {
		return
	}
	for _, s := range dns.Stubs {
		r.report(foreignAttribute.at(r.subject(s, s), "This block has no effect, because kind = \"none\" installs no cluster DNS.").advise("Remove the stub block."))
	}
	for _, ptr := range []any{&dns.Nodes, &dns.Replicas, &dns.Spread} {
		if r.isSet(ptr) {
			r.report(foreignAttribute.at(r.subject(ptr, dns), "This attribute has no effect, because kind = \"none\" installs no cluster DNS.").advise("Remove the attribute."))
		}
	}
}

// within reports whether a domain is another or below it.
func within(domain, other string) bool {
	return domain == other || strings.HasSuffix(domain, "."+other)
}

// maxNameServers is how many CoreDNS takes to forward to.
const maxNameServers = 15

// nameServers refuses the cluster's own name service as one that it asks: it would
// ask itself for ever.
func (r *rules) nameServers(ptr, target any, servers []string) {
	if len(servers) > maxNameServers {
		r.report(noNameServer.at(r.subject(ptr, target), "There are %d DNS servers; CoreDNS accepts at most %d.", len(servers), maxNameServers))
	}
	for i, server := range servers {
		addr, err := netip.ParseAddr(server)
		if ap, portErr := netip.ParseAddrPort(server); portErr == nil {
			addr, err = ap.Addr(), nil
		}
		if err != nil {
			continue // "none"
		}
		for _, s := range r.stacks() {
			if r.hasServices(s) && s.services.Contains(addr) {
				r.report(networkOverlap.at(r.subject(ptr, target, i), "The DNS server %s is inside %s %s%s. That address is cluster DNS itself, or a Service that depends on it.",
					server, s.serviceCIDR, s.services, r.elsewhere(s.services)))
			}
		}
	}
}

// noUpstream is the one element that stands for "ask nobody".
const noUpstream = "none"

// upstreams is a list of name servers. An empty list asks nobody, which the
// model says as "none", so that it differs from a list that was not written.
func upstreams() kind {
	return kind{
		name: "list of DNS servers",
		want: cty.List(cty.String),
		set: func(_ env, v cty.Value, dst any) []*problem {
			if v.LengthInt() == 0 {
				*dst.(*[]string) = []string{noUpstream}
				return nil
			}
			alone := v.LengthInt() == 1
			return setList(v, dst, false, func(_ int, s string) (string, *problem) {
				if s == noUpstream && alone {
					return s, nil
				}
				return nameServer(s)
			})
		},
	}
}

func nameServers() kind {
	return listOf("DNS servers", false, func(_ env, s string) (string, *problem) { return nameServer(s) })
}

// nameServer is the address of a name server that pods can reach: an IP
// address, with a port if it is not 53, in its canonical form. It stands in a
// Corefile as it is.
func nameServer(s string) (string, *problem) {
	var addr netip.Addr
	var port uint16
	if a, err := netip.ParseAddr(s); err == nil {
		addr = a
	} else if ap, err := netip.ParseAddrPort(s); err == nil && ap.Port() != 0 {
		addr, port = ap.Addr(), ap.Port()
	} else {
		return s, problemf(invalidAddress, "%s is not the address of a DNS server: expected an IP address, with a port if it is not 53.", quote(s)).
			advise("Write it like \"192.0.2.53\" or \"[2001:db8::53]:5353\". upstreams = [\"none\"] turns off forwarding.")
	}
	switch {
	case addr.Zone() != "":
		return s, zoneProblem(s)
	case addr.Is4In6():
		return s, problemf(invalidAddress, "%s is an IPv4 address mapped into IPv6.", quote(s)).advise("Write %q.", addr.Unmap())
	case addr.IsLoopback():
		return s, problemf(invalidAddress, "%s is a loopback address. CoreDNS runs in a pod, so it would query itself.", quote(s)).
			advise("Use the DNS server that the host's resolver forwards to (`resolvectl status` on a host shows it), or remove upstreams.")
	case addr.IsUnspecified(), addr.IsMulticast(), addr == netip.AddrFrom4([4]byte{255, 255, 255, 255}), addr.Is6() && addr.IsLinkLocalUnicast():
		return s, problemf(invalidAddress, "%s is not an address that a pod can reach.", quote(s)).
			advise("Write it like \"192.0.2.53\" or \"[2001:db8::53]:5353\". upstreams = [\"none\"] turns off forwarding.")
	case port != 0:
		return netip.AddrPortFrom(addr, port).String(), nil
	}
	return addr.String(), nil
}
