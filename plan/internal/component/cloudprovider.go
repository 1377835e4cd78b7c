package component

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
)

// UninitializedTaint is set by a kubelet with an external cloud provider when it registers
// its node. The cloud controller manager removes it.
const UninitializedTaint = "node.cloudprovider.kubernetes.io/uninitialized"

// usesExternalCloudProvider reports whether any kubelet runs with --cloud-provider=external.
func usesExternalCloudProvider(inv *inventory.Inventory) bool {
	return slices.ContainsFunc(inv.Nodes(), func(h *inventory.Host) bool { return h.Kubelet.Args["cloud-provider"] == "external" })
}

// tolerateUninitializedNodes adds a toleration for UninitializedTaint to a Deployment. CoreDNS can
// then start before the cloud controller manager, which may need DNS to reach the cloud's API.
// Clusters without an external cloud provider don't get the toleration, because adding it would
// restart their pods.
func tolerateUninitializedNodes(inv *inventory.Inventory, deployment object) {
	if !usesExternalCloudProvider(inv) {
		return
	}
	path := []any{"spec", "template", "spec", "tolerations"}
	tolerations, _ := deployment.at(path...).([]any)
	deployment.set(append(tolerations, map[string]any{"key": UninitializedTaint, "operator": "Exists", "effect": "NoSchedule"}), path...)
}
