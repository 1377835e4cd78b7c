package component

import (
	"net/netip"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
)

// metricsEndpoint is a port that metrics.expose makes reachable from other hosts.
type metricsEndpoint struct {
	Name    string // for messages
	Port    int
	On      Condition
	process string // the process name, which the kernel truncates to 15 characters
}

// MetricsEndpoints lists the components' metrics endpoints.
var MetricsEndpoints = []metricsEndpoint{
	{"etcd's metrics endpoint", layout.EtcdMetricsPort, OnEtcd, "etcd"},
	{"the controller manager", layout.ControllerPort, OnControlPlane, "kube-controller"},
	{"the scheduler", layout.SchedulerPort, OnControlPlane, "kube-scheduler"},
	{"kube-proxy's metrics endpoint", layout.KubeProxyMetricsPort, OnProxied, "kube-proxy"},
}

func (e metricsEndpoint) exposedOn(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.Metrics.Expose && e.On(inv, h)
}

// EtcdMetricsURLs returns the value of etcd's listen-metrics-urls. These listeners serve only
// metrics and health checks, over plain HTTP. With HTTPS, a metrics client would need a certificate
// from the etcd CA, and that certificate would also let it connect to etcd's client port.
func EtcdMetricsURLs(inv *inventory.Inventory, h inventory.Host) string {
	urls := "http://" + HostPort(netip.MustParseAddr("127.0.0.1"), layout.EtcdMetricsPort)
	if inv.Metrics.Expose {
		urls += ",http://" + HostPort(h.Address, layout.EtcdMetricsPort)
	}
	return urls
}

// ControllerBindAddress returns the address on which the controller manager and the scheduler
// listen. It is loopback, unless metrics are exposed.
//
// To expose metrics, they listen on the wildcard address, because they accept only one address and
// must stay reachable on loopback. The same health check then works for old and new pods during a
// rolling update or a rollback.
func ControllerBindAddress(inv *inventory.Inventory, h inventory.Host) string {
	switch {
	case !inv.Metrics.Expose:
		return loopback(h)
	case h.Address.Unmap().Is4():
		return netip.IPv4Unspecified().String()
	}
	return netip.IPv6Unspecified().String()
}

// KubeProxyMetricsAddress returns kube-proxy's metricsBindAddress, or "" for the default, which is
// loopback. Exposed metrics use only the host's address from the inventory. The endpoint has no
// authentication, and the host's other addresses may be public.
func KubeProxyMetricsAddress(inv *inventory.Inventory, h inventory.Host) string {
	if !inv.Metrics.Expose {
		return ""
	}
	return HostPort(h.Address, layout.KubeProxyMetricsPort)
}

// AddMetricsPorts adds the exposed metrics ports to the map "need", which lists the ports that must
// be free on a host. It skips a port that the installed component itself already uses.
//
// Installed hosts must be checked too. While a component listens only on loopback, another program
// can use the same port on the host's address.
func AddMetricsPorts(need map[int]string, inv *inventory.Inventory, h inventory.Host, listening map[int]string, installed bool) {
	for _, e := range MetricsEndpoints {
		if e.exposedOn(inv, h) && (!installed || listening[e.Port] != e.process) {
			need[e.Port] = e.Name
		}
	}
}
