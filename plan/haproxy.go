package plan

import (
	"regexp"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	haproxyUnit = "haproxy.service"
	localUnit   = "kinstall-balancer.service"
)

// haproxyListens matches the API frontend's port in a HAProxy configuration.
var haproxyListens = regexp.MustCompile(`(?m)^frontend kinstall-apiserver .*\n\s*bind \S*:(\d+)`)

// haproxyBalancer describes HAProxy in TCP mode, run by the distribution's own service. That
// service reads kinstall's file after the default configuration, which the user still owns.
func haproxyBalancer() balancerKind {
	return balancerKind{
		kind:     inventory.BalancerHAProxy,
		packages: []string{"haproxy"},
		unit:     haproxyUnit,
		program:  "haproxy",
		quit:     "USR1",
		allowed:  []string{"haproxy_connect_any"},
		listens:  haproxyListens,
		files: []balancerFile{
			{path: "/etc/haproxy/kinstall.cfg", upstream: true, test: resource.HAProxyTest},
			{path: "/etc/systemd/system/haproxy.service.d/kinstall.conf", restart: true},
		},
		credentials: []string{caFile},
		asks:        anonymousAsk,
	}
}

// localBalancer describes a node-local HAProxy for the node's own components. It is a separate
// service, independent of any other use of HAProxy on the host. The distribution's service would
// only be idle.
func localBalancer() balancerKind {
	return balancerKind{
		kind:     inventory.BalancerLocal,
		packages: []string{"haproxy"},
		unit:     localUnit,
		program:  "haproxy",
		quit:     "USR1",
		allowed:  []string{"haproxy_connect_any"},
		files: []balancerFile{
			{path: "/etc/haproxy/kinstall-local.cfg", upstream: true, test: resource.LocalHAProxyTest},
			{path: "/etc/systemd/system/" + localUnit, restart: true},
		},
		credentials: []string{caFile},
		local:       true,
		idle:        []string{haproxyUnit},
		// There are too many balancers to reconfigure each one. With anonymous-auth=false, a
		// connection to a server that has just stopped is retried on another server.
		asks: func(*inventory.Inventory) bool { return true },
	}
}
