package component

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
)

// separateDNSPods forbids two CoreDNS pods on one node. A preference is not enough: in a new
// cluster all pods would start on the first node that is Ready, and stay there.
//
// The rule applies only if the control plane alone has a node for each pod and a spare one. A drain
// then leaves no pod pending, and adding or removing workers does not restart CoreDNS.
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
