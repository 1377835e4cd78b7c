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
			State:  "the host asks a name server of its own at a loopback address (dnsmasq, unbound), or has none: CoreDNS would ask itself, and end",
			Remedy: "name the servers behind it in `dns { upstreams }`",
			on: func(inv *inventory.Inventory, h inventory.Host) bool {
				return h.IsNode() && inv.DNS.Kind == component.DNSCoreDNS && len(inv.DNS.Upstreams) == 0
			},
			// Selects the same file as templates/etc/systemd/system/kubelet.service.
			Script: `f=/etc/resolv.conf
if grep -qs '^nameserver 127.0.0.53' "$f"; then f=/run/systemd/resolve/resolv.conf; fi
echo "$f"
grep -s '^nameserver' "$f"`,
			evaluate: judgeResolver,
		},
		{
			Name:   "wildcard",
			State:  "names that don't exist are answered by the domains in `search` of /etc/resolv.conf: pods inherit those, and would be led astray for every name outside",
			Remedy: "take such a domain out of `search`; it is told as a risk",
			on:     component.OnNodes,
			Script: beforeInstall + `grep -qs -E '^(search|domain)[[:blank:]]+[^.[:blank:]]' /etc/resolv.conf || exit
timeout 5 getent ahostsv4 kinstall-asks-for-a-name-that-nobody-has | head -n 1`,
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				address, _, _ := strings.Cut(lines[0], " ")
				return []model.Problem{{Host: host.Name, Summary: fmt.Sprintf("a domain in `search` of its /etc/resolv.conf answers for names that don't exist (with %s): pods would be led there for names outside of the cluster; take it out of `search`", address), Hint: ""}}
			},
			risk: true,
		},
		endpointNamed(),
	}
}

// endpointNamed checks for existing /etc/hosts lines that map the endpoint's name to another
// address. A loopback address is accepted, because the API's listener also listens there.
func endpointNamed() HostCondition {
	return HostCondition{
		Name:   "endpoint",
		State:  "/etc/hosts leads the endpoint's name to another address, as that of an earlier cluster: programs would ask both",
		Remedy: "take the name out of that line; the plan has the command",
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
					Host: host.Name, Summary: fmt.Sprintf("its /etc/hosts leads %s, the cluster's endpoint, to %s; it is to lead to %s", endpoint.Host, address, endpoint.Address),
					Hint: fmt.Sprintf("take the name out of that line:\nsed -i -E '/^[[:blank:]]*%s[[:blank:]]/s/[[:blank:]]%s([[:blank:]]|$)/\\1/' /etc/hosts", regexp.QuoteMeta(address), regexp.QuoteMeta(endpoint.Host)),
				})
			}
			return found
		},
	}
}

// judgeResolver checks the DNS servers in the resolv.conf that pods inherit. The first line is that
// file's path.
func judgeResolver(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	const hint = "name servers that pods can reach in the inventory, those that this one asks:\ndns {\n  upstreams = [\"ADDRESS\"]\n}"
	for _, line := range lines[1:] {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		bare, _, _ := strings.Cut(words[1], "%")
		if address, err := netip.ParseAddr(bare); err == nil && address.IsLoopback() {
			return []model.Problem{{Host: host.Name, Summary: fmt.Sprintf("asks a name server at %s, which is the host itself and out of its pods' reach: CoreDNS would ask itself, and end", address), Hint: hint}}
		}
	}
	if len(lines) == 1 {
		return []model.Problem{{Host: host.Name, Summary: fmt.Sprintf("has no name server in %s, so that CoreDNS could not answer for names outside of the cluster", lines[0]),
			Hint: "name some in the inventory, or \"none\" where there is nothing outside:\ndns {\n  upstreams = [\"ADDRESS\"]\n}"}}
	}
	return nil
}
