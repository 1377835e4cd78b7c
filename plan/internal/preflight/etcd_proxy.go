package preflight

import (
	"cmp"
	"regexp"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// NewEtcdProxies announces that running API servers get the etcd proxy, which happens even if the
// inventory is unchanged.
func NewEtcdProxies(p *model.Index, observed model.Observed) []model.Problem {
	var hosts []string
	hint := "see docs/guides/high-availability.md#etcd-proxy"
	for _, h := range p.ControlPlane {
		facts, proxy := observed.Facts(h.Name), layout.UnitID(layout.EtcdProxyUnit)
		_, hasProxy := facts.Host.State.Record(string(proxy))
		_, hasServer := facts.Host.State.Record(string(layout.PodID(layout.APIServerPod)))
		if hasProxy || !hasServer || !p.Has(h.Name, proxy) {
			continue
		}
		hosts = append(hosts, h.Name)
		if haproxy, _ := facts.Package("haproxy"); !haproxy.Installed {
			hint = "this installs the package haproxy, version 2.4 or later. An air-gapped site needs it in the bundle. To disable the proxy, set `direct = true` in the etcd block"
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	return []model.Problem{{Code: "etcd-proxy-added", Host: model.Cluster, Hint: hint,
		Summary: "a rolling update connects each API server to etcd through a local proxy, which avoids unhealthy members: " + model.SomeHosts(hosts)}}
}

// oldHAProxy matches the package versions before 2.4.
var oldHAProxy = regexp.MustCompile(`^(1\.|2\.[0-3]\b)`)

// checkHAProxy refuses the etcd proxy on a distribution whose HAProxy is too old, unless the user has
// installed a newer package.
func checkHAProxy(p *model.Index, host inventory.Host, o model.Observation) []model.Problem {
	release, _ := distribution.Of(&o.Facts.Host)
	installed, _ := o.Facts.Package("haproxy")
	version := cmp.Or(installed.Version, release.HAProxy)
	if release.HAProxy == "" || !oldHAProxy.MatchString(version) || !p.Has(host.Name, layout.UnitID(layout.EtcdProxyUnit)) {
		return nil
	}
	return []model.Problem{{Code: "old-haproxy", Host: host.Name, Summary: "the etcd proxy needs HAProxy 2.4 or later, but the package haproxy has version " + version,
		Hint: "set `etcd { direct = true }` to disable the proxy, or install a newer haproxy package on the host"}}
}
