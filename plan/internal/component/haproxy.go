package component

import (
	"regexp"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// haproxyListens matches the API frontend's port in a HAProxy configuration.
var haproxyListens = regexp.MustCompile(`(?m)^frontend kinstall-apiserver .*\n\s*bind \S*:(\d+)`)

// haproxyBalancer describes HAProxy in TCP mode, run by the distribution's own service. That
// service reads kinstall's file after the default configuration, which the user still owns.
func haproxyBalancer() BalancerKind {
	return BalancerKind{
		Kind:     inventory.BalancerHAProxy,
		Packages: []string{"haproxy"},
		Unit:     layout.HaproxyUnit,
		Program:  "haproxy",
		Quit:     "USR1",
		allowed:  []string{"haproxy_connect_any"},
		Listens:  haproxyListens,
		Files: []balancerFile{
			{Path: "/etc/haproxy/kinstall.cfg", Upstream: true, test: resource.HAProxyTest},
			{Path: "/etc/systemd/system/haproxy.service.d/kinstall.conf", restart: true},
		},
		credentials: []string{layout.CAFile},
		Asks:        anonymousAsk,
	}
}

// localBalancer describes a node-local HAProxy for the node's own components. It is a separate
// service, independent of any other use of HAProxy on the host. The distribution's service is not
// needed.
func localBalancer() BalancerKind {
	return BalancerKind{
		Kind:     inventory.BalancerLocal,
		Packages: []string{"haproxy"},
		Unit:     layout.LocalUnit,
		Program:  "haproxy",
		Quit:     "USR1",
		allowed:  []string{"haproxy_connect_any"},
		Files: []balancerFile{
			{Path: "/etc/haproxy/kinstall-local.cfg", Upstream: true, test: resource.LocalHAProxyTest},
			{Path: "/etc/systemd/system/" + layout.LocalUnit, restart: true},
		},
		credentials: []string{layout.CAFile},
		Local:       true,
		idle:        []string{layout.HaproxyUnit},
		// There are too many node-local balancers to reconfigure them all for each API server
		// restart. With anonymous-auth=false, HAProxy may still connect to a server that has just
		// stopped. It then retries on another server.
		Asks: func(*inventory.Inventory) bool { return true },
	}
}
