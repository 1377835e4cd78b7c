package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/podnetwork"
	"github.com/kinstall/kinstall/plan/inventory"
)

// evidence holds the lines of fact.PodView.Evidence of all hosts, by their first word.
type evidence map[string][]struct{ host, text string }

// list describes the first few findings of a kind.
func (e evidence) list(kind string) string {
	var texts []string
	for _, found := range e[kind][:min(3, len(e[kind]))] {
		texts = append(texts, fmt.Sprintf("`%s` on %s", found.text, found.host))
	}
	return strings.Join(texts, ", ")
}

// evidenceOf collects the evidence of all hosts, because a packet may be lost at either end.
func evidenceOf(views map[string]fact.PodView) evidence {
	e := evidence{}
	for _, host := range slices.Sorted(maps.Keys(views)) {
		for _, line := range views[host].Evidence {
			kind, text, _ := strings.Cut(line, " ")
			e[kind] = append(e[kind], struct{ host, text string }{host, text})
		}
	}
	return e
}

// explainLargeLoss lists what can drop large packets while smaller ones arrive.
func (e evidence) explainLargeLoss() string {
	hint := "smaller packets arrive."
	if len(e["counted"]) > 0 {
		hint += " Packets were dropped during the test, by " + e.list("counted") + "."
	}
	return hint + e.uncounted() + " Compare the MTU in `ip link` on both hosts with that of the network between them, which kinstall can't see. If one is lower than the pods' MTU, lower the pod network's `mtu`"
}

// uncounted returns a sentence about the rules that may have dropped packets unnoticed, or "".
func (e evidence) uncounted() string {
	if len(e["uncounted"]) == 0 {
		return ""
	}
	return " These rules have no counter: " + e.list("uncounted") + "."
}

// explainLoss names the cause of lost packets, or says what was checked.
func (e evidence) explainLoss(inv *inventory.Inventory, cluster fact.Set) string {
	switch {
	case len(e["down"]) > 0 && inv.Network.Bridged():
		return "an interface is down: " + e.list("down") + ". Run `ip link set INTERFACE up` there"
	case len(e["forwarding"]) > 0:
		return "forwarding is off: " + e.list("forwarding") + ". Set it to 1 with `sysctl -w`, and remove any line that turns forwarding off from /etc/sysctl.conf and /etc/sysctl.d"
	case len(e["route"]) > 0 && inv.Network.Bridged():
		return "the route to a pod is missing: " + e.list("route") + ". `kinstall plan` shows whether the routes or the network's daemon have changed, and `kinstall apply` restores them"
	case len(e["overridden"]) > 0:
		return "a route or a routing rule blocks a pod's address: " + e.list("overridden") + ". If `kinstall plan` shows a missing route, apply. Otherwise review `ip route show table all` and `ip rule` there"
	case len(e["ping"]) > 0 && len(e["offload"]) > 0:
		return "ping arrives and TCP does not, through a tunnel with checksum offload on vmxnet3: " + e.list("offload") + ". Run `ethtool -K INTERFACE tx-checksum-ip-generic off` on each node; see docs/guides/status.md#lost-packets"
	}
	hint := "the cause is unknown."
	var hosts []string
	for _, found := range e["checked"] {
		hosts = append(hosts, found.host)
	}
	if len(e["counted"]) > 0 {
		hint = "packets were dropped during the test, by " + e.list("counted") + ". Other traffic can raise these counters too. If such a rule matches the pods' traffic, remove it or allow that traffic."
	} else if len(hosts) > 0 {
		hint += " On " + model.FirstNames(hosts) + ", forwarding is on, and no counter of dropped packets rose."
	}
	if found := e["no-endpoints"]; len(found) > 0 {
		hint += " kube-proxy on " + found[0].host + " has no endpoints for the API or for cluster DNS. If `kubectl get endpointslices -A` lists some, read `journalctl -u kube-proxy` there."
	}
	if len(e["ping"]) > 0 {
		hint += " Ping arrives, so the routes work."
	}
	traffic := "the pods' addresses"
	if tunnel := podnetwork.Tunnel(inv, cluster); tunnel != "" {
		traffic = tunnel
	}
	return hint + e.uncounted() + " kinstall can't see the network between the hosts, which must allow " + traffic + " (docs/guides/networks.md)"
}

// lacksServiceRules reports whether kube-proxy should have a firewall rule for the API, and has none.
func lacksServiceRules(inv *inventory.Inventory, view fact.PodView) bool {
	return slices.Contains(view.Evidence, "no-rules") && inv.KubeProxy.Mode != component.ProxyIPVS && inv.KubeProxy.Mode != component.ProxyNone
}

// mayLackEndpoints reports whether a Service without endpoints can explain a refused connection.
// IPVS refuses it without a firewall rule.
func mayLackEndpoints(inv *inventory.Inventory, view fact.PodView) bool {
	byFirewall := slices.ContainsFunc(view.Evidence, func(line string) bool {
		return strings.HasPrefix(line, "counted ") && strings.Contains(strings.ToLower(line), " reject")
	})
	return slices.Contains(view.Evidence, "no-endpoints") || inv.KubeProxy.Mode == component.ProxyIPVS && !byFirewall
}
