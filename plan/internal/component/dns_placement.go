package component

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
)

// separateDNSPods adds a required anti-affinity rule, which forbids two CoreDNS pods on one node. A
// preferred rule is not enough: in a new cluster, all pods would start on the first node that is
// Ready, and stay there.
//
// The rule is added only if more control-plane nodes can run CoreDNS than there are replicas. A pod
// from a drained node then always finds another node. Workers are not counted, so that adding or
// removing workers does not change the rule and restart CoreDNS.
func separateDNSPods(inv *inventory.Inventory, deployment object, replicas int) {
	nodes := slices.DeleteFunc(inv.With(inventory.RoleMaster), func(h *inventory.Host) bool {
		return slices.ContainsFunc(h.Taints, func(t inventory.Taint) bool {
			return t.Key != "node-role.kubernetes.io/control-plane" || t.Effect == "NoExecute"
		})
	})
	if replicas < 2 || len(nodes) <= replicas {
		return
	}
	term := map[string]any{"topologyKey": "kubernetes.io/hostname", "labelSelector": deployment.at("spec", "selector")}
	deployment.set(map[string]any{"requiredDuringSchedulingIgnoredDuringExecution": []any{term}}, "spec", "template", "spec", "affinity", "podAntiAffinity")
}

// DNSReplicas returns the number of CoreDNS pods.
func DNSReplicas(inv *inventory.Inventory) int {
	return cmp.Or(inv.DNS.Replicas, min(2, len(inv.Nodes())))
}
