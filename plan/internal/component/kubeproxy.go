package component

import (
	"net"
	"net/netip"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The kube-proxy modes that need special handling.
const (
	ProxyNone     = "none"
	proxyIPTables = "iptables"
	ProxyNFTables = "nftables"
	ProxyIPVS     = "ipvs"
)

// ProxyHealthz returns the URL of kube-proxy's health endpoint, or "" if the user has disabled it
// (https://kubernetes.io/docs/reference/config-api/kube-proxy-config.v1alpha1/).
func ProxyHealthz(inv *inventory.Inventory) string {
	address := "127.0.0.1:10256"
	if own, ok := inv.KubeProxy.Settings["healthzBindAddress"].(string); ok {
		host, port, err := net.SplitHostPort(own)
		switch bound, parseErr := netip.ParseAddr(host); {
		case err != nil:
			return ""
		case parseErr == nil && !bound.IsUnspecified():
			address = own
		default:
			address = net.JoinHostPort("127.0.0.1", port)
		}
	}
	return "http://" + address + "/livez"
}

// kubeProxy adds kube-proxy as a systemd service on a node. The default ClusterRoleBinding
// system:node-proxier grants its permissions. kube-proxy starts after its Node object exists,
// because it would otherwise retry with a growing backoff.
func (c *Compiler) kubeProxy(h inventory.Host) {
	if !OnProxied(c.Inventory, h) {
		return
	}
	inv := c.Inventory
	const kubeconfig = "/var/lib/kube-proxy/kubeconfig.conf"
	config := c.Templates.Render(layout.KubeProxyConfig[1:], map[string]any{
		"Kubeconfig": kubeconfig,
		"Metrics":    KubeProxyMetricsAddress(inv, h),
		"Mode":       inv.KubeProxy.Mode,
		"Node":       h.Name,
		"PodCIDR":    strings.Join(c.podNetworks(), ","),
	})
	inputs := append([]resource.Input{
		c.artifact(h, layout.ReleaseKubeProxy),
		c.content(h.Name, layout.KubeProxyConfig, c.merged(config, inv.KubeProxy.Settings, c.withFeatureGates)),
		c.kubeconfig(h, kubeconfig, c.server(h), userKubeProxy, layout.KubeProxyCert),
		c.unitFile(h.Name, layout.KubeProxyUnit, nil),
	}, c.credentials(h, layout.CAFile, layout.KubeProxyCert)...)
	after := [][]model.StepID{model.InputSteps(h.Name, inputs), model.IDOf(h.Name, c.names), model.IDOf(model.Cluster, resource.Node{Name: h.Name})}
	if proxyChains(inv, h) != nil {
		after = append(after, model.IDOf(h.Name, resource.Unit{Name: layout.NetworkUnit}))
	}
	for _, name := range c.nodePackages() {
		after = append(after, model.IDOf(h.Name, resource.Package{Name: name}))
	}
	for _, name := range c.modules(h) {
		after = append(after, model.IDOf(h.Name, resource.Module{Name: name}))
	}
	c.addService(h.Name, resource.Unit{Name: layout.KubeProxyUnit, Inputs: inputs}, proxyRollout(h.Name, layout.KubeProxyUnit, ProxyHealthz(inv)), after...)
}
