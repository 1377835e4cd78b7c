package component

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// PolicyAddon is the name of kube-router's add-on. The name is not valid for an addon block, so it
// can't collide with a user's add-on.
const PolicyAddon = "kube-system/kube-router"

// policyObjects adds kube-router, which enforces network policies, as an add-on.
func (c *Compiler) policyObjects() {
	inv := c.Inventory
	if !inv.Network.Policies {
		return
	}
	var images []model.StepID
	for _, h := range inv.Nodes() {
		images = append(images, model.IDOf(h.Name, c.image(*h, layout.ReleaseKubeRouter))...)
	}
	var objects []resource.Object
	for _, o := range c.objects("objects/kube-router.yaml") {
		if o.kind() == "DaemonSet" {
			place := []any{"spec", "template", "spec", "containers", 0, "args"}
			args, _ := o.at(place...).([]any)
			o.set(append(args, "--service-cluster-ip-range="+inv.Cluster.ServiceCIDR.String()), place...)
			c.onHosts(o, layout.ReleaseKubeRouter)
		}
		r := o.resource()
		r.Addon, r.Owner = true, PolicyAddon
		objects = append(objects, r)
	}
	c.addon(PolicyAddon, objects, append(images, c.served()...))
}

// proxyChains returns the chains of the filter table that must exist before kube-router starts.
//
// At each sync, kube-router reads the filter table and then replaces it, which deletes the chains
// that were created in between. If that happens to a chain of kube-proxy's first sync, the sync
// fails. kube-proxy does not retry it, so the node has no Service rules until a Service changes
// or an hour has passed.
func proxyChains(inv *inventory.Inventory, h inventory.Host) []string {
	if !inv.Network.Policies || !OnProxied(inv, h) || inv.KubeProxy.Mode != proxyIPTables {
		return nil
	}
	return []string{"KUBE-EXTERNAL-SERVICES", "KUBE-FIREWALL", "KUBE-FORWARD", "KUBE-NODEPORTS", "KUBE-PROXY-FIREWALL", "KUBE-SERVICES"}
}
