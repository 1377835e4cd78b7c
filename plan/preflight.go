package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// check is one preflight check that a host must pass before it is changed.
type check func(p *index, host inventory.Host, o Observation) []Problem

var checks = []check{
	byInventory(checkSystem), byInventory(checkHostname), byInventory(checkSSH), byInventory(checkAddress), byInventory(checkInterface),
	byInventory(checkDisk), byInventory(checkPorts), byInventory(checkNginxSite), byInventory(checkOwner), byInventory(checkRuntime), byInventory(checkKernel),
	byInventory(checkOpenVSwitch), byInventory(checkUDPPorts), checkLink, byInventory(checkMTU), checkPath, byInventory(checkDuplicate),
	checkAddresses, checkOverrides, checkPackages,
}

// byInventory adapts a check that needs only the inventory.
func byInventory(check func(*inventory.Inventory, inventory.Host, Observation) []Problem) check {
	return func(p *index, host inventory.Host, o Observation) []Problem { return check(p.Inventory, host, o) }
}

// preflight runs the preflight checks on all reachable hosts, in inventory order.
func preflight(p *index, observed Observed, unreachable map[string]error) []Problem {
	problems := checkClocks(p, observed, unreachable)
	for _, name := range p.Hosts() {
		host, ok := p.host(name)
		if !ok || unreachable[name] != nil {
			continue
		}
		for _, check := range checks {
			problems = append(problems, check(p, host, observed.Hosts[name])...)
		}
		problems = append(problems, checkConditions(p, host, observed.Hosts[name], false)...)
		problems = append(problems, checkVirtualAddress(p.Inventory, host, observed, unreachable)...)
	}
	return problems
}

// hostRisks returns the warnings about reachable hosts, in inventory order.
func hostRisks(p *index, observed Observed, unreachable map[string]error) []Problem {
	var risks []Problem
	for _, name := range p.Hosts() {
		if host, ok := p.host(name); ok && unreachable[name] == nil {
			risks = append(risks, checkConditions(p, host, observed.Hosts[name], true)...)
		}
	}
	return append(risks, untried(p, observed, unreachable)...)
}

// untried warns once about each distribution that kinstall has not been tested on. It skips hosts
// that are already installed.
func untried(p *index, observed Observed, unreachable map[string]error) []Problem {
	var risks []Problem
	told := map[string]bool{}
	for _, name := range p.Hosts() {
		facts := observed.Hosts[name].Facts.Host
		release, known := distribution.Of(&facts)
		if unreachable[name] != nil || !known || release.Support != distribution.Untried || facts.OSVersion == "" || len(facts.State.Resources) > 0 || told[facts.OSName] {
			continue
		}
		told[facts.OSName] = true
		risks = append(risks, Problem{name, fmt.Sprintf("runs %q, which kinstall accepts and has not been tried on", facts.OSName), "try it on a machine that nobody needs first"})
	}
	return risks
}

func checkSystem(_ *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	var problems []Problem
	facts := o.Facts.Host
	switch release, known := distribution.Of(&facts); {
	case !known:
		problems = append(problems, Problem{host.Name, fmt.Sprintf("runs %q, which kinstall does not know", facts.OSName), "use " + distribution.Choice()})
	case release.Support == distribution.Refused:
		problems = append(problems, Problem{host.Name, fmt.Sprintf("runs %q, which is too old for kinstall", facts.OSName), "use " + distribution.Choice()})
	}
	switch found := facts.Architecture; {
	case found == host.Arch():
	case found == inventory.ArchitectureAMD64 || found == inventory.ArchitectureARM64:
		problems = append(problems, Problem{host.Name, fmt.Sprintf("has the architecture %q, and the inventory says %q", found, host.Arch()), fmt.Sprintf("write architecture = %q into its block", found)})
	default:
		problems = append(problems, Problem{host.Name, fmt.Sprintf("has the architecture %q", found), "only amd64 and arm64 hosts can be installed"})
	}
	return problems
}

// checkPackages reports required packages that a host's distribution does not provide.
func checkPackages(p *index, host inventory.Host, o Observation) []Problem {
	release, _ := distribution.Of(&o.Facts.Host)
	if !release.Installs(distribution.DNF) {
		return nil
	}
	var problems []Problem
	for _, s := range p.steps[host.Name] {
		if pkg, ok := s.Resource.(resource.Package); ok && len(release.Packages(pkg.Name)) == 0 {
			problems = append(problems, Problem{host.Name, fmt.Sprintf("its distribution has no package for %s, which the inventory needs", pkg.Name),
				"choose another kind of network, or another distribution for the host"})
		}
	}
	return problems
}

func checkAddress(_ *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	addresses := o.Facts.Host.Addresses
	if !slices.Contains(addresses, host.Address.String()) {
		return []Problem{{host.Name, fmt.Sprintf("does not have the address %s (it has %s)", host.Address, strings.Join(addresses, ", ")),
			"`address` must be the host's own; another one to log in by is `ssh { address }`"}}
	}
	if host.AddressV6.IsValid() && !slices.Contains(addresses, host.AddressV6.String()) {
		return []Problem{{host.Name, fmt.Sprintf("does not have the address %s (it has %s)", host.AddressV6, strings.Join(addresses, ", ")),
			"`address_v6` must be the host's own, set before kinstall comes; look whether IPv6 is turned off (net.ipv6.conf.all.disable_ipv6)"}}
	}
	return nil
}

// checkInterface reports a dual-stack host whose two addresses are on different interfaces. flannel
// requires both on the same one.
func checkInterface(inv *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	if !inv.DualStack() || !host.RunsContainers() || inv.Network.Kind != inventory.NetworkFlannel {
		return nil
	}
	holders := o.Facts.Host.Holders
	first, second := holders[host.Address.String()], holders[host.AddressV6.String()]
	if first == second || first == "" || second == "" {
		return nil
	}
	return []Problem{{host.Name, fmt.Sprintf("has %s on %s and %s on %s", host.Address, first, host.AddressV6, second),
		"flannel wants both addresses on one interface; name another `address_v6`, or use network \"routes\""}}
}

// diskNeeded is the disk space for binaries and images, plus a margin.
const diskNeeded = 2 << 30

func checkDisk(_ *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	if len(o.Facts.Host.State.Resources) > 0 {
		return nil // already installed, and existing files are not downloaded again
	}
	for _, path := range []string{"/", "/var/lib"} {
		if free, known := o.Facts.Host.DiskFree[path]; known && free < diskNeeded {
			return []Problem{{host.Name, fmt.Sprintf("%s has %d MiB free, %d MiB are needed", path, free>>20, int64(diskNeeded)>>20), "free some space, or grow the disk"}}
		}
	}
	return nil
}

// checkOwner refuses a host that another cluster's inventory manages.
func checkOwner(inv *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	if owner := o.Facts.Host.State.Cluster; owner != "" && owner != inv.Cluster.Name {
		return []Problem{{host.Name, fmt.Sprintf("belongs to the cluster %q", owner), "remove it from that cluster first; " + fact.StatePath + " on the host says what is installed"}}
	}
	return nil
}
