package inventory

import (
	"net/netip"
	"time"
)

// Cluster is the `cluster "NAME"` block.
type Cluster struct {
	Name     string // RFC 1123 label
	Version  string // Kubernetes version without the leading v: "1.37.3"; may be "" without Kubernetes
	Endpoint Endpoint
	PodCIDR  netip.Prefix // default 10.244.0.0/16
	// PodSubnetSize is the prefix length of the subnet that each host gets from PodCIDR. The
	// default is 24.
	PodSubnetSize int
	ServiceCIDR   netip.Prefix // default 10.96.0.0/12
	// PodCIDRv6, PodSubnetSizeV6 (default 64) and ServiceCIDRv6 are set only in a dual-stack
	// cluster.
	PodCIDRv6       netip.Prefix
	PodSubnetSizeV6 int
	ServiceCIDRv6   netip.Prefix
	Domain          string // DNS domain of services; default "cluster.local"
	// CertSANs are extra names and addresses for every API server certificate.
	CertSANs []string
	// CertValidity is the lifetime of leaf certificates (default 8760h). CertRenewBefore is how
	// long before expiry they are renewed (default 720h). CAValidity is the lifetime of CAs
	// (default 87600h).
	CertValidity    time.Duration
	CertRenewBefore time.Duration
	CAValidity      time.Duration
	// Hardening selects which security rules of package hardening apply: HardeningCIS (the default)
	// or HardeningBaseline.
	Hardening string
	// FeatureGates apply to all Kubernetes components: name → "true" or "false".
	FeatureGates map[string]string
	// TimeoutFactor multiplies kinstall's timeouts. The default is 1. It must not affect any file
	// or object, because changing it must not restart anything.
	TimeoutFactor int
	// ImportedFrom is ImportedFromKubeadm if the cluster was imported, and otherwise "".
	ImportedFrom string `json:",omitempty"`
}

// ImportedFromKubeadm marks a cluster that kubeadm installed.
const ImportedFromKubeadm = "kubeadm"

// The levels of hardening.
const (
	HardeningCIS      = "cis"
	HardeningBaseline = "baseline"
)

func clusterBlock() *block {
	return &block{
		name:     "cluster",
		doc:      "Cluster-wide settings.",
		required: true,
		label: &label{name: "NAME", doc: "The cluster's name (an RFC 1123 label). It appears in certificates and kubeconfigs.",
			kind: text("name", dnsLabel)},
		example: `cluster "wuxia" {
  version   = "1.37.3"
  endpoint  = "kubernetes.default.svc:8443"
  pod_cidr  = "10.244.0.0/16"
  cert_sans = ["api.example.com"]
}`,
		attrs: []attr{
			{name: "version", kind: text("version", kubernetesVersion), required: true, kubernetes: true,
				doc:     "Kubernetes version, without a leading v. It must be a patch release of a supported minor version.",
				example: `"1.37.3"`},
			{name: "endpoint", kind: endpoint(),
				computed: "the load balancer's address and port; without a load balancer host, the first control-plane node's address and 6443 (required with exactly two control-plane nodes)",
				doc:      "The address that API clients connect to. Users connect to it, and so do components on workers unless the load balancer is `local`. If HOST is a DNS name, kinstall adds it to /etc/hosts on every host in three cases: it is the name of a host, the cluster has a load balancer host, or the cluster has a single control-plane node and no load_balancer block. Otherwise the name must resolve on every host and be listed in cert_sans. You can't use a name that hosts need for something else (localhost, registries, proxies).",
				example:  `"kubernetes.default.svc:8443"`},
			{name: "pod_cidr", kind: prefix(), fallback: `"10.244.0.0/16"`,
				doc: "The pod network. Every node gets a subnet of it. It must not overlap with the service network or with host addresses."},
			{name: "pod_subnet_size", kind: number(1, 128), computed: "24, or 64 when pod_cidr is IPv6",
				doc:     "Prefix length of each node's subnet of pod_cidr. It can exceed the prefix length of pod_cidr by at most 16.",
				example: `24`},
			{name: "service_cidr", kind: prefix(), fallback: `"10.96.0.0/12"`,
				doc: "The service network, with 16 to 1,048,576 addresses. The API gets the first address, and cluster DNS the tenth."},
			{name: "pod_cidr_v6", kind: prefixV6(), computed: "none (single-stack)",
				doc:     "The IPv6 pod network of a dual-stack cluster. It also requires service_cidr_v6, and address_v6 on every host that runs containers. Set it when you create the cluster, because a node's pod subnets can't change.",
				example: `"fd00:10:244::/56"`},
			{name: "pod_subnet_size_v6", kind: number(1, 128), computed: "64 when there is a pod_cidr_v6",
				doc:     "Prefix length of each node's subnet of pod_cidr_v6. It can exceed the prefix length of pod_cidr_v6 by at most 16.",
				example: `64`},
			{name: "service_cidr_v6", kind: prefixV6(),
				doc:     "The IPv6 service network, with 16 to 1,048,576 addresses (/108 to /124).",
				example: `"fd00:10:96::/112"`},
			{name: "domain", kind: text("DNS domain", domainName), fallback: `"cluster.local"`,
				doc: "DNS domain of services."},
			{name: "cert_sans", kind: list("names and addresses", certName, false),
				doc:     "Additional subject alternative names (SANs) for every API server certificate.",
				example: `["api.example.com", "203.0.113.7"]`},
			{name: "cert_validity", kind: duration(time.Hour), fallback: `"8760h"`,
				doc: "Lifetime of certificates, at least one hour."},
			{name: "cert_renew_before", kind: duration(time.Minute), fallback: `"720h"`,
				doc: "Apply renews a certificate that has less than this time left before it expires."},
			{name: "ca_validity", kind: duration(24 * time.Hour), fallback: `"87600h"`,
				doc: "Lifetime of certificate authorities (CAs)."},
			{name: "hardening", kind: choice(HardeningCIS, HardeningBaseline), fallback: quoted(HardeningCIS),
				doc:     "`cis`: the controls of the CIS Kubernetes Benchmark that an installer can implement, including an audit log. `baseline`: only the controls that don't affect workloads or their owners. See [CIS benchmark](cis.md). Your own args and settings override both levels.",
				example: quoted(HardeningBaseline)},
			{name: "feature_gates", kind: textMap("map of bools", featureGate, oneOf("true", "false")),
				doc:     "Feature gates for API servers, controller managers, schedulers, kubelets and kube-proxy. A component fails to start if it is given an unknown gate. Gates in a component's own args or settings take precedence.",
				example: `{ InPlacePodVerticalScaling = true }`},
			{name: "timeout_factor", kind: number(1, 100), fallback: `1`,
				doc:     "Multiplies kinstall's [timeouts](../concepts/locks.md#timeouts). Raise it for slow hosts, such as a Raspberry Pi or an emulated machine. Changing it restarts nothing.",
				example: `4`},
			{name: "imported_from", kind: choice(ImportedFromKubeadm),
				doc:     "The tool that installed the cluster. `kinstall import` sets it, and it allows apply to take over that tool's nodes. You can remove it after `kinstall import -finalize`. See [Migrate from kubeadm](../guides/migrate-from-kubeadm.md).",
				example: quoted(ImportedFromKubeadm)},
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
		r.report(renewWindow.at(r.eitherOf(&c.CertRenewBefore, &c.CertValidity), "Certificates are valid for %s, but are due for renewal %s before they expire.",
			durationText(c.CertValidity), durationText(c.CertRenewBefore)))
	}
	if r.good(&c.CertValidity, &c.CAValidity) && c.CertValidity > c.CAValidity {
		r.report(renewWindow.at(r.eitherOf(&c.CertValidity, &c.CAValidity), "Certificates would be valid for %s, but their CAs only for %s.",
			durationText(c.CertValidity), durationText(c.CAValidity)))
	}
}

var featureGate = matching(`^[A-Z][A-Za-z0-9]{0,62}$`, invalidText, "is not the name of a feature gate.", "Write it like \"InPlacePodVerticalScaling\".")
