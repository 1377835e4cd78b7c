package preflight

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// dnsConditions returns the checks for host DNS configurations that would not work for pods.
func dnsConditions() []HostCondition {
	return []HostCondition{
		{
			Name:   "resolver",
			State:  "the host uses a DNS server at a loopback address (dnsmasq, unbound), or has no DNS server: CoreDNS would forward queries to itself and exit",
			Remedy: "list the upstream DNS servers in `dns { upstreams }`",
			on: func(inv *inventory.Inventory, h inventory.Host) bool {
				ownFile := h.Kubelet != nil && (h.Kubelet.Settings["resolvConf"] != nil || h.Kubelet.Args["resolv-conf"] != "")
				return h.IsNode() && !ownFile && inv.DNS.Kind == component.DNSCoreDNS && len(inv.DNS.Upstreams) == 0
			},
			// The script selects the same resolv.conf file as the kubelet's unit does
			// (templates/etc/systemd/system/kubelet.service).
			Script: `f=/etc/resolv.conf
if grep -qs '^nameserver 127.0.0.53' "$f"; then f=/run/systemd/resolve/resolv.conf; fi
echo "$f"
grep -s '^nameserver' "$f"`,
			evaluate: judgeResolver,
		},
		{
			Name:   "wildcard",
			State:  "a `search` domain in /etc/resolv.conf resolves names that don't exist (wildcard DNS): pods inherit the domain and would get wrong addresses for external names",
			Remedy: "remove the domain from `search`; this check is only a warning",
			on:     component.OnNodes,
			// getent exits with 2 even if no DNS server is reachable. Only bash prints the cause.
			// systemd-resolved fails a query for the bare name, although its DNS servers work.
			Script: beforeInstall + `grep -qs -E '^(search|domain)[[:blank:]]+[^.[:blank:]]' /etc/resolv.conf || exit
name=kinstall-asks-for-a-name-that-nobody-has
case $(RES_OPTIONS=no-tld-query LC_ALL=C timeout 5 bash -c ": </dev/udp/$name/9 && echo resolved" 2>&1) in
*"not known"* | *"No address"*) ;;
*resolved | *connect:*) timeout 5 getent ahosts "$name" | head -n 1 ;;
*) echo "` + unknown + `for wildcard DNS (no DNS server answers)" ;;
esac`,
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				address, _, _ := strings.Cut(lines[0], " ")
				return []model.Problem{{Code: "wildcard-search-domain", Host: host.Name, Summary: fmt.Sprintf("a `search` domain in its /etc/resolv.conf resolves names that don't exist (to %s): pods would get that address for names outside the cluster; remove the domain from `search`", address), Hint: ""}}
			},
			risk: true,
		},
		endpointNamed(),
	}
}

// endpointNamed returns the check for existing /etc/hosts lines that map the name of the cluster's
// endpoint to another address. A loopback address is accepted, because the server behind the
// endpoint also listens on loopback.
func endpointNamed() HostCondition {
	return HostCondition{
		Name:   "endpoint",
		State:  "/etc/hosts maps the endpoint's name to another address, such as that of an earlier cluster: clients would use both addresses",
		Remedy: "remove the name from that line; the plan prints the command",
		Script: beforeInstall + `sed 's/#.*//' /etc/hosts | while read -r at names; do
	for name in $names; do
		case $name/$at in "$1/$2" | "$1/127."* | "$1/::1") ;; "$1/"*) echo "$at" ;; esac
	done
done`,
		args: func(p *model.Index, _ inventory.Host) []string {
			endpoint := p.Inventory.Cluster.Endpoint
			if !endpoint.Address.IsValid() || endpoint.Host == endpoint.Address.String() {
				return nil
			}
			return []string{endpoint.Host, endpoint.Address.String()}
		},
		evaluate: func(p *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
			endpoint := p.Inventory.Cluster.Endpoint
			var found []model.Problem
			for _, address := range lines {
				found = append(found, model.Problem{
					Code: "endpoint-in-hosts-file", Host: host.Name, Summary: fmt.Sprintf("its /etc/hosts maps the cluster's endpoint %s to %s instead of %s", endpoint.Host, address, endpoint.Address),
					Hint: fmt.Sprintf("remove the name from that line:\nsed -i -E '/^[[:blank:]]*%s[[:blank:]]/s/[[:blank:]]%s([[:blank:]]|$)/\\1/' /etc/hosts", regexp.QuoteMeta(address), regexp.QuoteMeta(endpoint.Host)),
				})
			}
			return found
		},
	}
}

// judgeResolver reports a resolv.conf that pods can't use, because it lists a loopback DNS server
// or no server. The script's output is the file's path, followed by its nameserver lines.
func judgeResolver(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	const hint = "in the inventory, list DNS servers that pods can reach, such as the upstream servers of the local one:\ndns {\n  upstreams = [\"ADDRESS\"]\n}"
	for _, line := range lines[1:] {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		bare, _, _ := strings.Cut(words[1], "%")
		if address, err := netip.ParseAddr(bare); err == nil && address.IsLoopback() {
			return []model.Problem{{Code: "loopback-resolver", Host: host.Name, Summary: fmt.Sprintf("uses a DNS server at the loopback address %s, which pods can't reach: CoreDNS would forward queries to itself and exit", address), Hint: hint}}
		}
	}
	if len(lines) == 1 {
		return []model.Problem{{Code: "no-resolver", Host: host.Name, Summary: fmt.Sprintf("has no DNS server in %s, so CoreDNS could not resolve names outside the cluster", lines[0]),
			Hint: "list DNS servers in the inventory, or \"none\" if there are no external names to resolve:\ndns {\n  upstreams = [\"ADDRESS\"]\n}"}}
	}
	return nil
}
