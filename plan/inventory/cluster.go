package inventory

import (
	"net/netip"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan/inventory/internal/access"
	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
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
	// ServiceAccountIssuer is the issuer of new service account tokens, or "" for the default.
	ServiceAccountIssuer string `json:",omitempty"`
	// CertSANs are extra names and addresses for every API server certificate.
	CertSANs []string
	// CertValidity is the lifetime of leaf certificates (default 8760h). CertRenewBefore is how
	// long before expiry they are renewed (default 720h). CAValidity is the lifetime of CAs
	// (default 87600h).
	CertValidity    time.Duration
	CertRenewBefore time.Duration
	CAValidity      time.Duration
	// CertAutoRenew is true by default. See Inventory.RenewsOnHosts.
	CertAutoRenew bool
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

func clusterBlock() *schema.Block {
	return &schema.Block{
		Name:     "cluster",
		Doc:      "Cluster-wide settings.",
		Required: true,
		Label: &schema.Label{Name: "NAME", Doc: "The cluster's name (an RFC 1123 label). It appears in certificates and kubeconfigs.",
			Kind: schema.Text("name", schema.DNSLabel)},
		Example: `cluster "wuxia" {
  version   = "1.37.3"
  endpoint  = "kubernetes.default.svc:8443"
  pod_cidr  = "10.244.0.0/16"
  cert_sans = ["api.example.com"]
}`,
		Attrs: []schema.Attr{
			{Name: "version", Kind: schema.Text("version", upstream.KubernetesVersion), Required: true, Kubernetes: true,
				Doc:     "Kubernetes version, without a leading v. It must be a patch release of a supported minor version.",
				Example: `"1.37.3"`},
			{Name: "endpoint", Kind: endpoint(),
				Computed: "the load balancer's address and port; without a load balancer host, the first control-plane node's address and 6443",
				Doc:      "The address that API clients connect to. Users connect to it, and so do components on workers unless the load balancer is `local`. If HOST is a DNS name, kinstall adds it to /etc/hosts on every host in three cases: it is the name of a host, the cluster has a load balancer host, or the cluster has a single control-plane node and no load_balancer block. Otherwise the name must resolve on every host. The API server certificates always include it. You can't use a name that hosts need for something else (localhost, registries, proxies).",
				Example:  `"kubernetes.default.svc:8443"`},
			{Name: "pod_cidr", Kind: schema.Prefix(), Fallback: `"10.244.0.0/16"`,
				Doc: "The pod network. Every node gets a subnet of it. It must not overlap with the service network or with host addresses."},
			{Name: "pod_subnet_size", Kind: schema.Number(1, 128), Computed: "24, or 64 when pod_cidr is IPv6",
				Doc:     "Prefix length of each node's subnet of pod_cidr. It can exceed the prefix length of pod_cidr by at most 16.",
				Example: `24`},
			{Name: "service_cidr", Kind: schema.Prefix(), Fallback: `"10.96.0.0/12"`,
				Doc: "The service network, with 16 to 1,048,576 addresses. The API gets the first address, and cluster DNS the tenth."},
			{Name: "pod_cidr_v6", Kind: schema.PrefixV6(), Computed: "none (single-stack)",
				Doc:     "The IPv6 pod network of a dual-stack cluster. It also requires service_cidr_v6, and address_v6 on every host that runs containers. Set it when you create the cluster, because a node's pod subnets can't change.",
				Example: `"fd00:10:244::/56"`},
			{Name: "pod_subnet_size_v6", Kind: schema.Number(1, 128), Computed: "64 when there is a pod_cidr_v6",
				Doc:     "Prefix length of each node's subnet of pod_cidr_v6. It can exceed the prefix length of pod_cidr_v6 by at most 16.",
				Example: `64`},
			{Name: "service_cidr_v6", Kind: schema.PrefixV6(),
				Doc:     "The IPv6 service network, with 16 to 1,048,576 addresses (/108 to /124).",
				Example: `"fd00:10:96::/112"`},
			{Name: "domain", Kind: schema.Text("DNS domain", schema.DomainName), Fallback: `"cluster.local"`,
				Doc: "DNS domain of services."},
			{Name: "service_account_issuer", Kind: schema.Text("URL", schema.PlainURL("https")), Computed: "`https://kubernetes.default.svc.` and the cluster domain",
				Doc:     "The issuer of service account tokens. See [Workload identity](../guides/authentication.md#workload-identity).",
				Example: `"https://oidc.example.com/wuxia"`},
			{Name: "cert_sans", Kind: schema.List("names and addresses", schema.CertName, false),
				Doc:     "Additional subject alternative names (SANs) for every API server certificate.",
				Example: `["api.example.com", "203.0.113.7"]`},
			{Name: "cert_validity", Kind: schema.Duration(10 * time.Minute), Fallback: `"8760h"`,
				Doc: "Lifetime of certificates, at least ten minutes."},
			{Name: "cert_renew_before", Kind: schema.Duration(time.Minute), Fallback: `"720h"`,
				Doc: "Apply renews a certificate that has less than this time left before it expires."},
			{Name: "cert_auto_renew", Kind: schema.Boolean(), Fallback: `true`,
				Doc: "The hosts [renew their own certificates](../guides/certificates.md#automatic-renewal). It has no effect if a CA has an external signer."},
			{Name: "ca_validity", Kind: schema.Duration(24 * time.Hour), Fallback: `"87600h"`,
				Doc: "Lifetime of certificate authorities (CAs)."},
			{Name: "hardening", Kind: schema.Choice(HardeningCIS, HardeningBaseline), Fallback: schema.Quoted(HardeningCIS),
				Doc:     "`cis`: the controls of the CIS Kubernetes Benchmark that an installer can implement, including an audit log. `baseline`: only the controls that don't affect workloads or their owners. See [CIS benchmark](cis.md). Your own args and settings override both levels.",
				Example: schema.Quoted(HardeningBaseline)},
			{Name: "feature_gates", Kind: schema.TextMap("map of bools", featureGate, schema.OneOf("true", "false")),
				Doc:     "Feature gates for API servers, controller managers, schedulers, kubelets and kube-proxy. A component fails to start if it is given an unknown gate. Gates in a component's own args or settings take precedence.",
				Example: `{ InPlacePodVerticalScaling = true }`},
			{Name: "timeout_factor", Kind: schema.Number(1, 100), Fallback: `1`,
				Doc:     "Multiplies kinstall's [timeouts](../concepts/locks.md#timeouts). Raise it for slow hosts, such as a Raspberry Pi or an emulated machine. Changing it restarts nothing.",
				Example: `4`},
			{Name: "imported_from", Kind: schema.Choice(ImportedFromKubeadm),
				Doc:     "The tool that installed the cluster. `kinstall import` sets it, and it allows apply to take over that tool's nodes. You can remove it after `kinstall import -finalize`. See [Migrate from kubeadm](../guides/migrate-from-kubeadm.md).",
				Example: schema.Quoted(ImportedFromKubeadm)},
		},
	}
}

// RenewsOnHosts reports whether the hosts renew their own certificates, which needs the keys of all
// CAs.
func (inv *Inventory) RenewsOnHosts() bool {
	return inv.Cluster.CertAutoRenew && len(inv.PKI.Signers) == 0
}

func (d *decoder) completeCluster(c *Cluster) {
	if !d.IsSet(&c.PodSubnetSize) {
		c.PodSubnetSize = 24
		if !d.Good(&c.PodCIDR) {
			d.Bad[&c.PodSubnetSize] = true
		} else if c.PodCIDR.Addr().Is6() {
			c.PodSubnetSize = 64
		}
	}
	if !d.IsSet(&c.PodSubnetSizeV6) {
		if !d.Good(&c.PodCIDRv6) {
			d.Bad[&c.PodSubnetSizeV6] = true
		} else if c.PodCIDRv6.IsValid() {
			c.PodSubnetSizeV6 = 64
		}
	}
}

func (r *rules) certificates() {
	c := &r.inv.Cluster
	if r.Good(&c.CertValidity, &c.CertRenewBefore) && c.CertRenewBefore >= c.CertValidity {
		r.Report(problem.RenewWindow.At(r.eitherOf(&c.CertRenewBefore, &c.CertValidity), "Certificates are valid for %s, but are due for renewal %s before they expire.",
			schema.DurationText(c.CertValidity), schema.DurationText(c.CertRenewBefore)))
	}
	if r.Good(&c.CertValidity, &c.CAValidity) && c.CertValidity > c.CAValidity {
		r.Report(problem.RenewWindow.At(r.eitherOf(&c.CertValidity, &c.CAValidity), "Certificates would be valid for %s, but their CAs only for %s.",
			schema.DurationText(c.CertValidity), schema.DurationText(c.CAValidity)))
	}
}

// completeAudit turns on the audit log if the hardening level requires it.
func (d *decoder) completeAudit(inv *Inventory, hosts []*hostDecl) {
	if inv.Audit == nil && inv.Cluster.Hardening == HardeningCIS && slices.ContainsFunc(hosts, func(h *hostDecl) bool { return h.Has(RoleMaster) }) {
		inv.Audit = &Audit{}
		d.Defaults(access.AuditBlock(), inv.Audit)
	}
}
