package plan

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// nginxSite is the symlink that enables the default site of Debian's package, and nginxSiteFile is
// its target. The site listens on port 80 of IPv4 and IPv6. If it can't, nginx does not start.
const (
	nginxSite     = "/etc/nginx/sites-enabled/default"
	nginxSiteFile = "/etc/nginx/sites-available/default"
)

// ipv6Parameter exists unless the kernel was booted without IPv6.
const ipv6Parameter = "net.ipv6.conf.all.disable_ipv6"

// nginxQueries returns the queries that show whether a preinstalled nginx can start.
func nginxQueries(inv *inventory.Inventory, host inventory.Host) []fact.Query {
	if b, ok := balancerOf(inv); !ok || b.kind != inventory.BalancerNginx || !b.on(inv, host) {
		return nil
	}
	return []fact.Query{
		{Kind: fact.KindFile, Name: nginxSite},
		{Kind: fact.KindFile, Name: nginxSiteFile, Content: true},
		{Kind: fact.KindSysctl, Name: ipv6Parameter},
	}
}

// siteListens matches a site's listen directives. The first group is set for IPv6.
var siteListens = regexp.MustCompile(`(?m)^\s*listen\s+(\[[^]\s]*\]:)?(\d+)\b`)

// checkNginxSite reports a default site that would keep a stopped, preinstalled nginx from
// starting. kinstall disables that site only if it installs nginx itself.
func checkNginxSite(inv *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	if len(nginxQueries(inv, host)) == 0 {
		return nil
	}
	installed, _ := o.Facts.Package("nginx")
	unit, unitErr := o.Facts.Unit(nginxUnit)
	enabled, _ := o.Facts.File(nginxSite)
	site, _ := o.Facts.File(nginxSiteFile)
	ipv6, ipv6Err := o.Facts.Sysctl(ipv6Parameter)
	if !installed.Installed || unitErr != nil || unit.Running() || !enabled.Exists {
		return nil
	}
	hint := "fix that site, or disable it. nginx then stops serving it:\nmv " + nginxSite + " /etc/nginx/default.disabled"
	for _, listen := range siteListens.FindAllStringSubmatch(string(site.Content), -1) {
		if listen[1] != "" && ipv6Err == nil && !ipv6.Exists {
			return []Problem{{host.Name, fmt.Sprintf("nginx can't start: its site %s listens at %s%s, and IPv6 is switched off", nginxSite, listen[1], listen[2]), hint}}
		}
		port, _ := strconv.Atoi(listen[2])
		if by, taken := o.Facts.Host.Listening[port]; taken && by != "nginx" {
			return []Problem{{host.Name, fmt.Sprintf("nginx can't start: its site %s listens at port %d, which is taken by %s", nginxSite, port, by), hint}}
		}
	}
	return nil
}
