package preflight

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// oldIPTables matches the output of `iptables -V` for the versions that misread the rules of a newer
// iptables (https://github.com/cloudnativelabs/kube-router/issues/1370). The legacy backend is not
// affected.
var oldIPTables = regexp.MustCompile(`^iptables v1\.8\.[0-7] \(nf_tables\)`)

// iptablesConditions returns the checks for an iptables version that can't read kube-router's
// rules. Before kube-router is installed, such a version blocks the apply. Afterwards it is only a
// warning, because the rules already exist and blocking the apply would prevent nothing.
func iptablesConditions() []HostCondition {
	condition := func(name, state string, running bool) HostCondition {
		return HostCondition{
			Name: name, State: state, risk: running,
			Remedy: "upgrade iptables, use its legacy backend, or disable `policies`",
			on:     func(inv *inventory.Inventory, h inventory.Host) bool { return inv.Network.Policies && h.IsNode() },
			Script: "iptables -V || echo absent",
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, facts fact.Host) []model.Problem {
				if _, recorded := facts.State.Record(string(resource.PolicyRules{}.ID())); recorded != running {
					return nil
				}
				return checkIPTables(host, lines[0], facts)
			},
		}
	}
	return []HostCondition{
		condition("iptables", "`policies` is being enabled, and the host has iptables 1.8.7 or older with the nf_tables backend, which misreads kube-router's rules", false),
		condition("iptables-in-use", "the host already runs kube-router, and has iptables 1.8.7 or older with the nf_tables backend; this check is only a warning", true),
	}
}

func checkIPTables(host inventory.Host, version string, facts fact.Host) []model.Problem {
	release, _ := distribution.Of(&facts)
	if version == "absent" && slices.Contains([]string{"debian 11", "ubuntu 22.04"}, release.ID+" "+release.Version) {
		version = "iptables v1.8.7 (nf_tables)" // the version that kinstall would install
	}
	if !oldIPTables.MatchString(version) {
		return nil
	}
	hint := "remove policies = true from the network block, or " + release.Like().NewerIPTables
	return []model.Problem{{Code: "old-iptables", Host: host.Name, Hint: hint,
		Summary: fmt.Sprintf("%s misreads rules that kube-router has written, so saving and restoring the firewall can open all ports", version)}}
}

// PolicyQueries returns the queries for PolicyProblems.
func PolicyQueries() []fact.Query {
	c := iptablesConditions()[0]
	return []fact.Query{{Kind: fact.KindCondition, Name: c.Name, Script: c.Script}, {Kind: fact.KindModule, Name: "ip_set"}, {Kind: fact.KindPackage, Name: "kmod"}}
}

// PolicyProblems returns the problems that network policies would have on a new node.
func PolicyProblems(facts fact.Set) []model.Problem {
	inv, host := &inventory.Inventory{Network: inventory.Network{Policies: true}}, inventory.Host{Roles: []string{inventory.RoleWorker}}
	problems := CheckKernel(inv, host, model.Observation{Facts: facts})
	if found, _ := facts.Module("ip_set"); found.Value == fact.Unlisted {
		problems = append(problems, model.Problem{Code: "preflight-unknown", Summary: "it is unknown whether the kernel has the module ip_set"})
	}
	if lines, _ := facts.Condition(iptablesConditions()[0].Name); len(lines) > 0 {
		problems = append(problems, checkIPTables(host, lines[0], facts.Host)...)
	}
	return problems
}
