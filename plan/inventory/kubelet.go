package inventory

import (
	"reflect"

	kubeletconfig "k8s.io/kubelet/config/v1beta1"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// The ways in which kubelets get their certificates.
const (
	CertificatesPlanned = "planned" // kinstall issues and renews them
	CertificatesRotated = "rotated" // kubelets renew them through the API
	// CertificatesRequested means that kubelets submit CSRs, which kinstall approves.
	CertificatesRequested = "requested"
)

// Kubelet is the `kubelet` block. Inventory.Kubelet holds the top-level settings. Host.Kubelet
// holds the merged settings of one host.
type Kubelet struct {
	// Certificates is CertificatesRotated or CertificatesPlanned. The default is
	// CertificatesRotated, unless an external signer holds the CA's key.
	Certificates string
	// ServingCertificates is CertificatesPlanned (the default) or CertificatesRequested.
	ServingCertificates string
	// GracefulShutdown is "on", "off", or "" to use Lock.GracefulShutdown.
	GracefulShutdown string
	Args             map[string]string
	Settings         map[string]any // merged over the generated KubeletConfiguration (JSON-like values)
}

func kubeletBlock() *schema.Block {
	return &schema.Block{
		Name: "kubelet",
		Doc:  "Kubelet settings for all nodes. Pools and hosts can override args and settings.",
		Example: `kubelet {
  settings = {
    maxPods      = 200
    evictionHard = { "memory.available" = "200Mi" }
  }
}`,
		Attrs: []schema.Attr{
			{Name: "certificates", ClusterWide: true, Kind: schema.Choice(CertificatesPlanned, CertificatesRotated), Computed: "`rotated`; `planned` if an external signer holds the key of the CA `kubernetes`",
				Doc:     "How kubelet client certificates are renewed. `rotated`: kubelets renew them automatically through the API. `planned`: apply and the renewal timer renew them. See [Node certificates](../concepts/node-certificates.md).",
				Example: schema.Quoted(CertificatesPlanned)},
			{Name: "serving_certificates", ClusterWide: true, Kind: schema.Choice(CertificatesPlanned, CertificatesRequested), Fallback: schema.Quoted(CertificatesPlanned),
				Doc:     "How kubelets get the serving certificates for logs, exec and metrics. `planned`: apply issues them. `requested`: kubelets submit certificate signing requests (CSRs) to the cluster. `apply` and `kinstall approve` approve the CSRs that match the inventory. See [Node certificates](../concepts/node-certificates.md).",
				Example: schema.Quoted(CertificatesRequested)},
			{Name: "graceful_shutdown", ClusterWide: true, Kind: schema.Choice("on", "off"), Computed: "`on` if the lock file has `graceful_shutdown = true`, as in every new cluster",
				Doc:     "Whether kubelets stop their pods before the host shuts down. See [Graceful node shutdown](../guides/hosts.md#graceful-node-shutdown).",
				Example: schema.Quoted("on")},
			{Name: "args", Kind: upstream.Args(upstream.OwnedKubelet),
				Doc:     "Additional flags by name, without leading dashes. If an option is also available in `settings`, set it there instead.",
				Example: `{ v = 2 }`},
			{Name: "settings", Kind: schema.Settings("KubeletConfiguration", checkKubelet),
				Doc:     "Merged into the generated KubeletConfiguration (kubelet.config.k8s.io/v1beta1). kinstall checks field names and types. Gates in `featureGates` override cluster.feature_gates.",
				Example: `{ maxPods = 200 }`},
		},
	}
}

// completeKubelet sets the default of kubelet.certificates. By default, kubelets renew their own
// certificates. If an external signer holds the CA's key, the cluster can't sign their requests, so
// kinstall renews the certificates instead.
func (d *decoder) completeKubelet(inv *Inventory) {
	k := &inv.Kubelet
	if d.IsSet(&k.Certificates) {
		return
	}
	k.Certificates = CertificatesRotated
	if inv.PKI.SignerOf("kubernetes") != nil {
		k.Certificates = CertificatesPlanned
	}
}

// checkKubelet validates settings against KubeletConfiguration (kubelet.config.k8s.io/v1beta1), and
// rejects the fields that kinstall manages.
func checkKubelet(m map[string]any) []*problem.Problem {
	var problems []*problem.Problem
	if driver, ok := m["cgroupDriver"].(string); ok {
		if f := schema.OneOf(CgroupSystemd, CgroupFS)(driver); f != nil {
			f.Path = []any{"cgroupDriver"}
			problems = append(problems, f)
		}
	}
	return append(problems, upstream.CheckSettings(m, reflect.TypeFor[kubeletconfig.KubeletConfiguration](), upstream.OwnedKubelet())...)
}
