package component

import (
	"regexp"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// haproxyListens matches the API frontend's port in a HAProxy configuration.
var haproxyListens = regexp.MustCompile(`(?m)^frontend kinstall-apiserver .*\n\s*bind \S*:(\d+)`)

// haproxyBooleans let HAProxy listen on and connect to any port. RHEL's SELinux policy has the first
// boolean, and Debian's has the others.
var haproxyBooleans = []string{"haproxy_connect_any", "haproxy_bind_all_tcp_ports", "haproxy_connect_all_tcp_ports"}

// haproxyBalancer describes HAProxy in TCP mode, run by the distribution's own systemd service. The
// service reads the default configuration file and then kinstall's file. kinstall leaves the
// default file to the user.
func haproxyBalancer() BalancerKind {
	return BalancerKind{
		Kind:     inventory.BalancerHAProxy,
		Packages: []string{"haproxy"},
		Unit:     layout.HaproxyUnit,
		Program:  "haproxy",
		Quit:     "USR1",
		allowed:  haproxyBooleans,
		Listens:  haproxyListens,
		Files: []balancerFile{
			{Path: "/etc/haproxy/kinstall.cfg", Upstream: true, test: resource.HAProxyTest},
			{Path: "/etc/systemd/system/haproxy.service.d/kinstall.conf", restart: true},
		},
		credentials: []string{layout.HAProxyCAFile},
		Asks:        anonymousAsk,
	}
}

// localBalancer describes an HAProxy that runs on every node and is used only by that node's
// components. It has its own systemd unit, so it is independent of any other HAProxy on the host.
// It does not need the distribution's haproxy.service.
func localBalancer() BalancerKind {
	return BalancerKind{
		Kind:     inventory.BalancerLocal,
		Packages: []string{"haproxy"},
		Unit:     layout.LocalUnit,
		Program:  "haproxy",
		Quit:     "USR1",
		allowed:  haproxyBooleans,
		Files: []balancerFile{
			{Path: "/etc/haproxy/kinstall-local.cfg", Upstream: true, test: resource.LocalHAProxyTest},
			{Path: "/etc/systemd/system/" + layout.LocalUnit, restart: true},
		},
		credentials: []string{layout.HAProxyCAFile},
		Local:       true,
		idle:        []string{layout.HaproxyUnit},
		// Always rely on polling, because there are too many node-local balancers to reconfigure
		// them for each API server restart. With anonymous-auth=false, polling can't see that a
		// server is shutting down. HAProxy may then connect to a server that has just stopped, and
		// retries on another server.
		Asks: func(*inventory.Inventory) bool { return true },
	}
}
