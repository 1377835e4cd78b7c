package inventory

import (
	"maps"
	"reflect"

	kubeproxyconfig "k8s.io/kube-proxy/config/v1alpha1"
)

// KubeProxy is the `kube_proxy` block.
type KubeProxy struct {
	Mode     string // iptables | nftables | ipvs | none; default iptables
	Settings map[string]any
}

func kubeProxyBlock() *block {
	return &block{
		name: "kube_proxy",
		doc:  "kube-proxy, which runs on every node.",
		example: `kube_proxy {
  mode     = "nftables"
  settings = { conntrack = { maxPerCore = 65536 } }
}`,
		attrs: []attr{
			{name: "mode", kind: choice("iptables", "nftables", "ipvs", "none"), fallback: `"iptables"`,
				doc:     "The proxy mode. `none` installs no kube-proxy.",
				example: `"nftables"`},
			{name: "settings", kind: settings("KubeProxyConfiguration", checkKubeProxy),
				doc:     "Merged into the generated KubeProxyConfiguration (kubeproxy.config.k8s.io/v1alpha1). kinstall checks field names and types. Set `clusterCIDR = \"\"` if your CNI assigns pod addresses outside `cluster.pod_cidr`; kube-proxy would otherwise masquerade their requests to Services.",
				example: `{ conntrack = { maxPerCore = 65536 } }`},
		},
	}
}

// checkKubeProxy validates settings against KubeProxyConfiguration
// (kubeproxy.config.k8s.io/v1alpha1), and rejects the fields that kinstall manages.
func checkKubeProxy(m map[string]any) []*problem {
	if m["clusterCIDR"] == "" {
		m = maps.Clone(m)
		delete(m, "clusterCIDR")
	}
	return checkSettings(m, reflect.TypeFor[kubeproxyconfig.KubeProxyConfiguration](), ownedKubeProxySettings())
}
