package inventory

import (
	"net/netip"
	"time"
)

// Cluster is the `cluster "NAME"` block.
type Cluster struct {
	Name     string // RFC 1123 label
	Version  string // Kubernetes version without the leading v: "1.36.3"; may be "" where there is no Kubernetes
	Endpoint Endpoint
	PodCIDR  netip.Prefix // default 10.244.0.0/16
	// PodSubnetSize is the prefix length of one host's part of PodCIDR; default 24.
	PodSubnetSize int
	ServiceCIDR   netip.Prefix // default 10.96.0.0/12
	// PodCIDRv6, PodSubnetSizeV6 (default 64) and ServiceCIDRv6 are those of the
	// second address family; all unset in a cluster of one.
	PodCIDRv6       netip.Prefix
	PodSubnetSizeV6 int
	ServiceCIDRv6   netip.Prefix
	Domain          string // DNS domain of services; default "cluster.local"
	// CertSANs are extra names and addresses for every API server certificate.
	CertSANs []string
	// CertValidity of leaf certificates (default 8760h), CertRenewBefore the
	// window before expiry in which a plan renews them (default 720h), and
	// CAValidity that of authorities (default 87600h).
	CertValidity    time.Duration
	CertRenewBefore time.Duration
	CAValidity      time.Duration
	// Hardening is how much of the table of package hardening is seen to:
	// HardeningCIS (default) | HardeningBaseline.
	Hardening string
	// FeatureGates of all of Kubernetes' programs: name → "true" or "false".
	FeatureGates map[string]string
}

// The levels of hardening.
const (
	HardeningCIS      = "cis"
	HardeningBaseline = "baseline"
)

func clusterBlock() *block {
	return &block{
		name:     "cluster",
		doc:      "The cluster as a whole.",
		required: true,
		label: &label{name: "NAME", doc: "The cluster's name (RFC 1123 label); it stands in certificates and kubeconfigs.",
			kind: text("name", dnsLabel)},
		example: `cluster "wuxia" {
  version   = "1.36.3"
  endpoint  = "kubernetes.default.svc:8443"
  pod_cidr  = "10.244.0.0/16"
  cert_sans = ["api.example.com"]
}`,
		attrs: []attr{
			{name: "version", kind: text("version", kubernetesVersion), required: true, kubernetes: true,
				doc:     "Kubernetes version, without a leading v. A patch release of one of the supported minors (see Versions).",
				example: `"1.36.3"`},
			{name: "endpoint", kind: endpoint(),
				computed: "the first load balancer host's address and port; without one, the first master's address and 6443 (of two masters it has to be said)",
				doc:      "What clients of the API dial: people, and the programs of workers unless load_balancer is `local`. A name that leads to a host of the inventory (its own name, or any name when there is a load balancer or a single master) gets a line in every host's /etc/hosts; other names must resolve by themselves on every host and stand in cert_sans. Names that hosts need otherwise (localhost, registries, proxies) are refused.",
				example:  `"kubernetes.default.svc:8443"`},
			{name: "pod_cidr", kind: prefix(), fallback: `"10.244.0.0/16"`,
				doc: "The pods' network. Every node gets a subnet of it; it must not overlap with services or hosts."},
			{name: "pod_subnet_size", kind: number(1, 128), computed: "24, or 64 when pod_cidr is IPv6",
				doc:     "Prefix length of one node's part of pod_cidr; at most 16 more than that of pod_cidr.",
				example: `24`},
			{name: "service_cidr", kind: prefix(), fallback: `"10.96.0.0/12"`,
				doc: "The services' network, of 16 to 1,048,576 addresses. Its first address is the API's, its tenth the name service's."},
			{name: "pod_cidr_v6", kind: prefixV6(), computed: "none: the cluster has one address family",
				doc:     "The pods' IPv6 network, for dual-stack beside the IPv4 one. It takes service_cidr_v6 and every host's address_v6, too. It is for new clusters: a node keeps its pod networks for life.",
				example: `"fd00:10:244::/56"`},
			{name: "pod_subnet_size_v6", kind: number(1, 128), computed: "64 when there is a pod_cidr_v6",
				doc:     "Prefix length of one node's part of pod_cidr_v6; at most 16 more than that of pod_cidr_v6.",
				example: `64`},
			{name: "service_cidr_v6", kind: prefixV6(),
				doc:     "The services' IPv6 network, of 16 to 1,048,576 addresses: a prefix length from /108 to /124.",
				example: `"fd00:10:96::/112"`},
			{name: "domain", kind: text("DNS domain", domainName), fallback: `"cluster.local"`,
				doc: "DNS domain of services."},
			{name: "cert_sans", kind: list("names and addresses", certName, false),
				doc:     "Further names and addresses for every API server's certificate.",
				example: `["api.example.com", "203.0.113.7"]`},
			{name: "cert_validity", kind: duration(time.Hour), fallback: `"8760h"`,
				doc: "How long certificates are valid; an hour at least."},
			{name: "cert_renew_before", kind: duration(time.Minute), fallback: `"720h"`,
				doc: "How long before its expiry a plan renews a certificate."},
			{name: "ca_validity", kind: duration(24 * time.Hour), fallback: `"87600h"`,
				doc: "How long authorities are valid."},
			{name: "hardening", kind: choice(HardeningCIS, HardeningBaseline), fallback: quoted(HardeningCIS),
				doc:     "`cis`: what the CIS Kubernetes Benchmark asks for and an installer can see to, an audit log among it. `baseline`: what costs workloads and their owners nothing. docs/concepts/security.md lists both; your own args and settings win over either.",
				example: quoted(HardeningBaseline)},
			{name: "feature_gates", kind: textMap("map of bools", featureGate, oneOf("true", "false")),
				doc:     "Feature gates of API servers, controller managers, schedulers, kubelets and kube-proxies. A gate that a program does not know keeps it from starting; gates in a component's own args or settings win.",
				example: `{ InPlacePodVerticalScaling = true }`},
		},
	}
}

func (d *decoder) completeCluster(c *Cluster) {
	if !d.isSet(&c.PodSubnetSize) {
		c.PodSubnetSize = 24
		if !d.good(&c.PodCIDR) {
			d.bad[&c.PodSubnetSize] = true
		} else if c.PodCIDR.Addr().Is6() {
			c.PodSubnetSize = 64
		}
	}
	if !d.isSet(&c.PodSubnetSizeV6) {
		if !d.good(&c.PodCIDRv6) {
			d.bad[&c.PodSubnetSizeV6] = true
		} else if c.PodCIDRv6.IsValid() {
			c.PodSubnetSizeV6 = 64
		}
	}
}

func (r *rules) certificates() {
	c := &r.inv.Cluster
	if r.good(&c.CertValidity, &c.CertRenewBefore) && c.CertRenewBefore >= c.CertValidity {
		r.report(renewWindow.at(r.eitherOf(&c.CertRenewBefore, &c.CertValidity), "Certificates are valid for %s and due for renewal %s before that ends.",
			durationText(c.CertValidity), durationText(c.CertRenewBefore)))
	}
	if r.good(&c.CertValidity, &c.CAValidity) && c.CertValidity > c.CAValidity {
		r.report(renewWindow.at(r.eitherOf(&c.CertValidity, &c.CAValidity), "Certificates would be valid for %s, their authorities only for %s.",
			durationText(c.CertValidity), durationText(c.CAValidity)))
	}
}

var featureGate = matching(`^[A-Z][A-Za-z0-9]{0,62}$`, invalidText, "is not the name of a feature gate.", "Write it like \"InPlacePodVerticalScaling\".")
