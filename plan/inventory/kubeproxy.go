package inventory

import (
	"maps"
	"reflect"

	kubeproxyconfig "k8s.io/kube-proxy/config/v1alpha1"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// KubeProxy is the `kube_proxy` block.
type KubeProxy struct {
	Mode     string // iptables | nftables | ipvs | none; default iptables
	Settings map[string]any
}

func kubeProxyBlock() *schema.Block {
	return &schema.Block{
		Name: "kube_proxy",
		Doc:  "kube-proxy, which runs on every node.",
		Example: `kube_proxy {
  mode     = "nftables"
  settings = { conntrack = { maxPerCore = 65536 } }
}`,
		Attrs: []schema.Attr{
			{Name: "mode", Kind: schema.Choice("iptables", "nftables", "ipvs", "none"), Fallback: `"iptables"`,
				Doc:     "The proxy mode. `none` installs no kube-proxy.",
				Example: `"nftables"`},
			{Name: "settings", Kind: schema.Settings("KubeProxyConfiguration", checkKubeProxy),
				Doc:     "Merged into the generated KubeProxyConfiguration (kubeproxy.config.k8s.io/v1alpha1). kinstall checks field names and types. Set `clusterCIDR = \"\"` if your CNI assigns pod addresses outside `cluster.pod_cidr`; kube-proxy would otherwise masquerade their requests to Services.",
				Example: `{ conntrack = { maxPerCore = 65536 } }`},
		},
	}
}

// checkKubeProxy validates settings against KubeProxyConfiguration
// (kubeproxy.config.k8s.io/v1alpha1), and rejects the fields that kinstall manages.
func checkKubeProxy(m map[string]any) []*problem.Problem {
	if m["clusterCIDR"] == "" {
		m = maps.Clone(m)
		delete(m, "clusterCIDR")
	}
	return upstream.CheckSettings(m, reflect.TypeFor[kubeproxyconfig.KubeProxyConfiguration](), upstream.OwnedKubeProxySettings())
}
