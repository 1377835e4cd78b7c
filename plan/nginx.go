package plan

import (
	"regexp"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const nginxUnit = "nginx.service"

// nginxListens matches the ports in an nginx configuration. The first match is the API's port.
var nginxListens = regexp.MustCompile(`(?m)^\s*listen (?:\[[^]\s]*\]:)?(\d+)[ ;]`)

// nginxBalancer describes nginx with a stream upstream. It has no active health checks: it skips a
// server for a while after a failed connection.
func nginxBalancer() balancerKind {
	return balancerKind{
		kind:     inventory.BalancerNginx,
		packages: []string{"nginx", "libnginx-mod-stream"},
		disables: map[string]string{"nginx": nginxSite},
		unit:     nginxUnit,
		program:  "nginx",
		quit:     "QUIT",
		listens:  nginxListens,
		allowed:  []string{"httpd_can_network_connect"}, webServer: true,
		files: []balancerFile{
			{path: "/etc/nginx/stream.d/kinstall.conf", upstream: true, folder: true, test: resource.NginxTest},
			{path: "/etc/nginx/modules-enabled/99-kinstall-stream.conf", test: resource.NginxTest},
		},
		asks: func(*inventory.Inventory) bool { return false },
	}
}
