package preflight

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/internal/model"
)

// maxNamespaces is how many namespaces with unenforced policies a message lists.
const maxNamespaces = 3

// IdlePolicies warns about network policies that nothing enforces.
func IdlePolicies(p *model.Index, observed model.Observed) []model.Problem {
	found, err := observed.Cluster.NetworkPolicies()
	if err != nil || found.Count == 0 || found.Enforced {
		return nil // no warning if the query failed, there are no policies, or they are enforced
	}
	policies, have := "policy", "has"
	if found.Count > 1 {
		policies, have = "policies", "have"
	}
	where := found.Namespaces
	if more := len(where) - maxNamespaces; more > 1 {
		where = append(where[:maxNamespaces:maxNamespaces], fmt.Sprintf("%d more", more))
	}
	do := "set policies = true in its block (docs/guides/networks.md#network-policies)"
	if p.Inventory.DualStack() {
		do = "add a controller that enforces them (docs/guides/addons.md#network-policies)"
	}
	return []model.Problem{{Code: "policies-not-enforced", Host: model.Cluster, Summary: fmt.Sprintf("%d network %s (in %s) %s no effect with network %q: %s", found.Count, policies, model.Enumerate(where), have, p.Inventory.Network.Kind, do), Hint: ""}}
}
