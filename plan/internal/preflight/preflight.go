// Package preflight checks the state of the hosts and the cluster before anything is changed. Each
// file holds the checks for one topic. A check returns either problems, which block an apply, or
// risks, which are only warnings.
package preflight

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Check is one preflight check that a host must pass before it is changed.
type Check func(p *model.Index, host inventory.Host, o model.Observation) []model.Problem

var checks = []Check{
	ByInventory(CheckSystem), ByInventory(CheckHostname), ByInventory(CheckSSH), ByInventory(CheckAddress), ByInventory(CheckInterface),
	ByInventory(checkDisk), ByInventory(CheckPorts), ByInventory(CheckNginxSite), ByInventory(CheckOwner), ByInventory(CheckRuntime), ByInventory(CheckKernel),
	ByInventory(CheckOpenVSwitch), ByInventory(checkUDPPorts), CheckLink, ByInventory(CheckMTU), checkPath, ByInventory(checkDuplicate),
	checkAddresses, checkOverrides, checkPackages, checkHAProxy,
	ByInventory(checkCgroups), checkContainerdImport, ByInventory(checkMemory), ByInventory(checkSource), ByInventory(checkRedirect),
}

// ByInventory converts a function that takes the inventory, instead of the whole plan, to a Check.
func ByInventory(check func(*inventory.Inventory, inventory.Host, model.Observation) []model.Problem) Check {
	return func(p *model.Index, host inventory.Host, o model.Observation) []model.Problem {
		return check(p.Inventory, host, o)
	}
}

// CheckHosts runs the preflight checks on all reachable hosts, in inventory order.
func CheckHosts(p *model.Index, observed model.Observed, unreachable map[string]error) []model.Problem {
	problems := CheckClocks(p, observed, unreachable)
	for _, name := range p.Hosts() {
		host, ok := p.Host(name)
		if !ok || unreachable[name] != nil {
			continue
		}
		for _, check := range checks {
			problems = append(problems, check(p, host, observed.Hosts[name])...)
		}
		problems = append(problems, CheckConditions(p, host, observed.Hosts[name], false)...)
		problems = append(problems, CheckVirtualAddress(p.Inventory, host, observed, unreachable)...)
	}
	return problems
}

// HostRisks returns the warnings about reachable hosts, in inventory order.
func HostRisks(p *model.Index, observed model.Observed, unreachable map[string]error) []model.Problem {
	var risks []model.Problem
	for _, name := range p.Hosts() {
		if host, ok := p.Host(name); ok && unreachable[name] == nil {
			risks = append(risks, CheckConditions(p, host, observed.Hosts[name], true)...)
			risks = append(risks, containerdRisks(p, host, observed.Hosts[name])...)
			risks = append(risks, capacityRisks(host, observed.Hosts[name])...)
		}
	}
	return slices.Concat(risks, UntestedSystems(p, observed, unreachable), unchecked(p, observed))
}

// UntestedSystems warns once about each distribution and architecture that kinstall has not been
// tested on. It skips hosts that are already installed.
func UntestedSystems(p *model.Index, observed model.Observed, unreachable map[string]error) []model.Problem {
	var risks []model.Problem
	told := map[string]bool{}
	for _, name := range p.Hosts() {
		facts := observed.Hosts[name].Facts.Host
		if unreachable[name] != nil || len(facts.State.Resources) > 0 {
			continue
		}
		var untested []string
		if release, known := distribution.Of(&facts); known && release.Support == distribution.Untried && facts.OSVersion != "" {
			untested = append(untested, fmt.Sprintf("runs %q, which kinstall accepts but has not been tested on", facts.OSName))
		}
		h, _ := p.Host(name)
		onlyWorker := h.Has(inventory.RoleWorker) && len(h.Roles) == 1 && !p.Inventory.Balances(name)
		if facts.Architecture == inventory.ArchitectureARM64 && !onlyWorker {
			untested = append(untested, "has an arm64 processor, on which kinstall has tested only workers")
		}
		for _, what := range untested {
			if !told[what] {
				told[what] = true
				risks = append(risks, model.Problem{Code: "untested-platform", Host: name, Summary: what, Hint: "test it on a spare machine first"})
			}
		}
	}
	return risks
}

// CheckSystem reports an unsupported distribution or architecture.
func CheckSystem(_ *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	var problems []model.Problem
	facts := o.Facts.Host
	switch release, known := distribution.Of(&facts); {
	case !known:
		problems = append(problems, model.Problem{Code: "unsupported-distribution", Host: host.Name, Summary: fmt.Sprintf("runs %q, which kinstall does not support", facts.OSName), Hint: "use " + distribution.Choice()})
	case release.Support == distribution.Refused:
		problems = append(problems, model.Problem{Code: "unsupported-distribution", Host: host.Name, Summary: fmt.Sprintf("runs %q, which is too old for kinstall", facts.OSName), Hint: "use " + distribution.Choice()})
	}
	switch found := facts.Architecture; {
	case found == host.Arch():
	case found == inventory.ArchitectureAMD64 || found == inventory.ArchitectureARM64:
		problems = append(problems, model.Problem{Code: "wrong-architecture", Host: host.Name, Summary: fmt.Sprintf("has the architecture %q, but the inventory specifies %q", found, host.Arch()), Hint: fmt.Sprintf("set architecture = %q in its host block", found)})
	default:
		problems = append(problems, model.Problem{Code: "unsupported-architecture", Host: host.Name, Summary: fmt.Sprintf("has the architecture %q", found), Hint: "only amd64 and arm64 hosts can be installed"})
	}
	return problems
}

// checkPackages reports required packages that a host's distribution does not provide.
func checkPackages(p *model.Index, host inventory.Host, o model.Observation) []model.Problem {
	release, _ := distribution.Of(&o.Facts.Host)
	var problems []model.Problem
	for _, s := range p.ByHost[host.Name] {
		if pkg, ok := s.Resource.(resource.Package); ok && len(release.Packages(pkg.Name)) == 0 {
			problems = append(problems, model.Problem{Code: "package-unavailable", Host: host.Name, Summary: fmt.Sprintf("its distribution has no package for %s, which the inventory needs", pkg.Name),
				Hint: "choose another kind of network, or another distribution for the host"})
		}
	}
	return problems
}

// CheckAddress reports a host that does not have the address that the inventory specifies.
func CheckAddress(_ *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	addresses := o.Facts.Host.Addresses
	if !slices.Contains(addresses, host.Address.String()) {
		return []model.Problem{{Code: "address-missing", Host: host.Name, Summary: fmt.Sprintf("does not have the address %s (it has %s)", host.Address, strings.Join(addresses, ", ")),
			Hint: "`address` must be assigned to the host; to connect through another address, set `ssh { address }`"}}
	}
	if host.AddressV6.IsValid() && !slices.Contains(addresses, host.AddressV6.String()) {
		return []model.Problem{{Code: "address-missing", Host: host.Name, Summary: fmt.Sprintf("does not have the address %s (it has %s)", host.AddressV6, strings.Join(addresses, ", ")),
			Hint: "`address_v6` must already be assigned to the host; check whether IPv6 is disabled (net.ipv6.conf.all.disable_ipv6)"}}
	}
	return nil
}

// CheckInterface reports a dual-stack host whose two addresses are on different interfaces. flannel
// requires both on the same one.
func CheckInterface(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if !inv.DualStack() || !host.RunsContainers() || inv.Network.Kind != inventory.NetworkFlannel {
		return nil
	}
	holders := o.Facts.Host.Holders
	first, second := holders[host.Address.String()], holders[host.AddressV6.String()]
	if first == second || first == "" || second == "" {
		return nil
	}
	return []model.Problem{{Code: "addresses-on-two-interfaces", Host: host.Name, Summary: fmt.Sprintf("has %s on %s and %s on %s", host.Address, first, host.AddressV6, second),
		Hint: "flannel requires both addresses on one interface; set another `address_v6`, or use network \"routes\""}}
}

// diskNeeded is the disk space for binaries and images, plus a margin.
const diskNeeded = 2 << 30

func checkDisk(_ *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if len(o.Facts.Host.State.Resources) > 0 {
		return nil // an installed host already has the binaries and images
	}
	for _, path := range []string{"/", "/var/lib"} {
		if free, known := o.Facts.Host.DiskFree[path]; known && free < diskNeeded {
			return []model.Problem{{Code: "disk-space", Host: host.Name, Summary: fmt.Sprintf("%s has %d MiB free, %d MiB are needed", path, free>>20, int64(diskNeeded)>>20), Hint: "free some space, or grow the disk"}}
		}
	}
	return nil
}

// CheckOwner refuses a host that another cluster's inventory manages.
func CheckOwner(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if owner := o.Facts.Host.State.Cluster; owner != "" && owner != inv.Cluster.Name {
		cleanup := model.CleanupHint(inv, host.Name, owner)
		if _, member := o.Facts.Host.State.Record(string(resource.Unit{Name: "etcd.service"}.ID())); member {
			cleanup = "It has that cluster's etcd data. If nobody needs it, see docs/guides/uninstall.md#clean-a-machine-of-an-earlier-cluster"
		}
		return []model.Problem{{Code: model.CodeOtherCluster, Host: host.Name, Summary: fmt.Sprintf("belongs to the cluster %q", owner), Hint: "check the address and the cluster's name in the inventory, or remove the host from that cluster. " + cleanup}}
	}
	return nil
}
