package preflight

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// IPv6Parameter is a kernel parameter that shows whether a host supports IPv6. It exists unless the
// kernel was booted without IPv6.
const IPv6Parameter = "net.ipv6.conf.all.disable_ipv6"

// NginxQueries returns the queries that show whether a preinstalled nginx can start.
func NginxQueries(inv *inventory.Inventory, host inventory.Host) []fact.Query {
	if b, ok := component.BalancerOf(inv); !ok || b.Kind != inventory.BalancerNginx || !b.On(inv, host) {
		return nil
	}
	return []fact.Query{
		{Kind: fact.KindFile, Name: layout.NginxSite},
		{Kind: fact.KindFile, Name: layout.NginxSiteFile, Content: true},
		{Kind: fact.KindSysctl, Name: IPv6Parameter},
	}
}

// siteListens matches the listen directives of an nginx site. The first capture group is the IPv6
// address, if there is one, and the second is the port.
var siteListens = regexp.MustCompile(`(?m)^\s*listen\s+(\[[^]\s]*\]:)?(\d+)\b`)

// CheckNginxSite reports a default site that would keep a stopped, preinstalled nginx from
// starting. kinstall disables that site only if it installs nginx itself.
func CheckNginxSite(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if len(NginxQueries(inv, host)) == 0 {
		return nil
	}
	installed, _ := o.Facts.Package("nginx")
	unit, unitErr := o.Facts.Unit(layout.NginxUnit)
	enabled, _ := o.Facts.File(layout.NginxSite)
	site, _ := o.Facts.File(layout.NginxSiteFile)
	ipv6, ipv6Err := o.Facts.Sysctl(IPv6Parameter)
	if !installed.Installed || unitErr != nil || unit.Running() || !enabled.Exists {
		return nil
	}
	hint := "fix that site, or disable it. nginx then stops serving it:\nmv " + layout.NginxSite + " /etc/nginx/default.disabled"
	for _, listen := range siteListens.FindAllStringSubmatch(string(site.Content), -1) {
		if listen[1] != "" && ipv6Err == nil && !ipv6.Exists {
			return []model.Problem{{Code: "nginx-site", Host: host.Name, Summary: fmt.Sprintf("nginx can't start: its site %s listens on %s%s, and IPv6 is disabled", layout.NginxSite, listen[1], listen[2]), Hint: hint}}
		}
		port, _ := strconv.Atoi(listen[2])
		if by, taken := o.Facts.Host.Listening[port]; taken && by != "nginx" {
			return []model.Problem{{Code: "nginx-site", Host: host.Name, Summary: fmt.Sprintf("nginx can't start: its site %s listens on port %d, which is taken by %s", layout.NginxSite, port, by), Hint: hint}}
		}
	}
	return nil
}
