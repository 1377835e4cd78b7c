package component

import (
	"regexp"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// nginxListens matches the ports in an nginx configuration. The first match is the API's port.
var nginxListens = regexp.MustCompile(`(?m)^\s*listen (?:\[[^]\s]*\]:)?(\d+)[ ;]`)

// NginxBalancer describes nginx with a stream upstream. It has no active health checks: it skips a
// server for a while after a failed connection.
func NginxBalancer() BalancerKind {
	return BalancerKind{
		Kind:     inventory.BalancerNginx,
		Packages: []string{"nginx", "libnginx-mod-stream"},
		disables: map[string]string{"nginx": layout.NginxSite},
		Unit:     layout.NginxUnit,
		Program:  "nginx",
		Quit:     "QUIT",
		Listens:  nginxListens,
		allowed:  []string{"httpd_can_network_connect"}, webServer: true,
		Files: []balancerFile{
			{Path: "/etc/nginx/stream.d/kinstall.conf", Upstream: true, folder: true, test: resource.NginxTest},
			{Path: "/etc/nginx/modules-enabled/99-kinstall-stream.conf", test: resource.NginxTest},
		},
		// If nginx is stopped, its configuration test leaves an empty PID file. That file has an
		// SELinux label that the service may not write to.
		beforeStart: "[ -s /run/nginx.pid ] || rm -f /run/nginx.pid\n",
		Asks:        func(*inventory.Inventory) bool { return false },
	}
}
