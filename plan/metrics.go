package plan

import (
	"net/netip"

	"github.com/kinstall/kinstall/plan/inventory"
)

const kubeProxyMetricsPort = 10249

// metricsEndpoint is a port that metrics.expose makes reachable from other hosts.
type metricsEndpoint struct {
	name    string // for messages
	port    int
	on      condition
	process string // as the kernel reports it: at most 15 characters
}

var metricsEndpoints = []metricsEndpoint{
	{"etcd's metrics endpoint", etcdMetricsPort, onEtcd, "etcd"},
	{"the controller manager", controllerPort, onMasters, "kube-controller"},
	{"the scheduler", schedulerPort, onMasters, "kube-scheduler"},
	{"kube-proxy's metrics endpoint", kubeProxyMetricsPort, onProxied, "kube-proxy"},
}

func (e metricsEndpoint) exposedOn(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.Metrics.Expose && e.on(inv, h)
}

// etcdMetricsURLs returns the value of etcd's listen-metrics-urls. These listeners serve
// only metrics and health checks. They use HTTP because with HTTPS etcd would require a
// client certificate from the etcd CA, which its client port accepts too.
func etcdMetricsURLs(inv *inventory.Inventory, h inventory.Host) string {
	urls := "http://" + hostPort(netip.MustParseAddr("127.0.0.1"), etcdMetricsPort)
	if inv.Metrics.Expose {
		urls += ",http://" + hostPort(h.Address, etcdMetricsPort)
	}
	return urls
}

// controllerBindAddress returns where the controller manager and the scheduler listen.
// They take only one address. The wildcard address keeps them reachable on loopback, so
// the same health check works for old and new pods during a rolling update or a rollback.
func controllerBindAddress(inv *inventory.Inventory, h inventory.Host) string {
	switch {
	case !inv.Metrics.Expose:
		return loopback(h)
	case h.Address.Unmap().Is4():
		return netip.IPv4Unspecified().String()
	}
	return netip.IPv6Unspecified().String()
}

// kubeProxyMetricsAddress returns kube-proxy's metricsBindAddress, or "" for its default,
// which is loopback. The endpoint has no authentication, so it does not listen on the
// host's other addresses, which may be public.
func kubeProxyMetricsAddress(inv *inventory.Inventory, h inventory.Host) string {
	if !inv.Metrics.Expose {
		return ""
	}
	return hostPort(h.Address, kubeProxyMetricsPort)
}

// metricsPortNeeds requires that every node reaches the exposed endpoints, because
// Prometheus can run on any node.
func metricsPortNeeds() []portNeed {
	var needs []portNeed
	for _, e := range metricsEndpoints {
		scrapes := func(inv *inventory.Inventory, h inventory.Host) bool { return inv.Metrics.Expose && h.IsNode() }
		needs = append(needs, portNeed{e.name, always(e.port), e.on, scrapes})
	}
	return needs
}

// addMetricsPorts adds the exposed ports that must be free on a host. On an installed host,
// another program can hold such a port on the host's address while the component listens on
// loopback, so only the component itself is accepted as the owner.
func addMetricsPorts(need map[int]string, inv *inventory.Inventory, h inventory.Host, listening map[int]string, installed bool) {
	for _, e := range metricsEndpoints {
		if e.exposedOn(inv, h) && (!installed || listening[e.port] != e.process) {
			need[e.port] = e.name
		}
	}
}
