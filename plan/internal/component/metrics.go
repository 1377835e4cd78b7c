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
	process string // as the kernel reports it: at most 15 characters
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
// metrics and health checks. They use HTTP, because with HTTPS a client would need a certificate
// from the etcd CA. etcd would also accept that certificate on its client port.
func EtcdMetricsURLs(inv *inventory.Inventory, h inventory.Host) string {
	urls := "http://" + HostPort(netip.MustParseAddr("127.0.0.1"), layout.EtcdMetricsPort)
	if inv.Metrics.Expose {
		urls += ",http://" + HostPort(h.Address, layout.EtcdMetricsPort)
	}
	return urls
}

// ControllerBindAddress returns where the controller manager and the scheduler listen.
// They take only one address. The wildcard address keeps them reachable on loopback, so
// the same health check works for old and new pods during a rolling update or a rollback.
func ControllerBindAddress(inv *inventory.Inventory, h inventory.Host) string {
	switch {
	case !inv.Metrics.Expose:
		return loopback(h)
	case h.Address.Unmap().Is4():
		return netip.IPv4Unspecified().String()
	}
	return netip.IPv6Unspecified().String()
}

// KubeProxyMetricsAddress returns kube-proxy's metricsBindAddress, or "" for its default,
// which is loopback. The endpoint has no authentication, so it does not listen on the
// host's other addresses, which may be public.
func KubeProxyMetricsAddress(inv *inventory.Inventory, h inventory.Host) string {
	if !inv.Metrics.Expose {
		return ""
	}
	return HostPort(h.Address, layout.KubeProxyMetricsPort)
}

// AddMetricsPorts adds the exposed metrics ports to the ports that must be free on a host. Only the
// component itself may already use such a port. This also applies to installed hosts: while the
// component listens on loopback, another program can use the same port on the host's address.
func AddMetricsPorts(need map[int]string, inv *inventory.Inventory, h inventory.Host, listening map[int]string, installed bool) {
	for _, e := range MetricsEndpoints {
		if e.exposedOn(inv, h) && (!installed || listening[e.Port] != e.process) {
			need[e.Port] = e.Name
		}
	}
}
