package preflight

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// unknown begins the line that a condition's script prints if it can't tell. The line completes "could
// not check …".
const unknown = "unknown: "

// addressTools reports the missing programs with which the probe looks for duplicate addresses.
func addressTools() HostCondition {
	return HostCondition{
		Name:   "address-tools",
		State:  "`arping` or `ping` is missing, so nobody has checked that the host's address and the virtual IP are unique; this check is only a warning",
		Remedy: "install iputils, or check the addresses yourself",
		Script: beforeInstall + `case $address:$(arping -V 2>&1) in *.*.*.*:*iputils* | *.*.*.*:*BusyBox*) ;; *) echo "` + unknown + `for duplicate addresses (it needs IPv4 and iputils' arping)" ;; esac
[ "$1" = false ] || has ping || echo "` + unknown + `whether the virtual IP is free (ping is missing)"`,
		args: func(p *model.Index, host inventory.Host) []string {
			return []string{strconv.FormatBool(component.OnVirtualAddress(p.Inventory, host)), host.Address.String()}
		},
	}
}

// unchecked returns a warning for each check that has no result on a new host. On an installed host,
// the health checks show whether it works.
func unchecked(p *model.Index, observed model.Observed) []model.Problem {
	hosts := map[string][]string{}
	for _, name := range p.Hosts() {
		host, _ := p.Host(name)
		if facts, reached := observed.Learnt(name); reached && len(facts.Host.State.Resources) == 0 {
			for _, what := range slices.Compact(uncheckedOn(p, host, facts)) {
				hosts[what] = append(hosts[what], name)
			}
		}
	}
	var risks []model.Problem
	for _, what := range slices.Sorted(maps.Keys(hosts)) {
		risks = append(risks, model.Problem{Code: "preflight-unknown", Host: model.Cluster, Summary: fmt.Sprintf("could not check %s on %s", what, model.FirstNames(hosts[what]))})
	}
	return risks
}

func uncheckedOn(p *model.Index, host inventory.Host, facts fact.Set) (all []string) {
	for _, c := range HostConditions() {
		lines, _ := facts.Condition(c.Name)
		for _, line := range lines {
			if what, ok := strings.CutPrefix(line, unknown); ok {
				all = append(all, what)
			}
		}
	}
	if why, _ := facts.Condition(unknownSource); len(why) > 0 {
		all = append(all, "whether the network forwards pod addresses, which most clouds don't ("+why[0]+")")
	}
	for _, peer := range PathPeers(p, host) {
		if found, err := facts.Path(peer.Address.String()); err == nil && !found.Answers {
			all = append(all, "the path MTU to other hosts (ping is blocked or missing)")
		}
	}
	for _, need := range kernelNeeds {
		if found, _ := facts.Module(need.module); found.Value == fact.Unlisted && need.on(p.Inventory, host) {
			all = append(all, "the kernel modules (/lib/modules has no list)")
		}
	}
	return all
}
