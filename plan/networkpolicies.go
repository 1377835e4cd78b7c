package plan

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// policyAddon is not a valid name for an addon block, so it can't collide with one.
const policyAddon = "kube-system/kube-router"

// mostNamespaces is how many namespaces with unenforced policies a message lists.
const mostNamespaces = 3

// policyObjects adds kube-router, which enforces network policies, as an add-on. Its name is not
// valid for a user's add-on, so it can't collide with one.
func (c *compiler) policyObjects() {
	inv := c.inventory
	if !inv.Network.Policies {
		return
	}
	var images []StepID
	for _, h := range inv.Nodes() {
		images = append(images, step(h.Name, c.image(*h, releaseKubeRouter))...)
	}
	var objects []resource.Object
	for _, o := range c.objects("objects/kube-router.yaml") {
		if o.kind() == "DaemonSet" {
			place := []any{"spec", "template", "spec", "containers", 0, "args"}
			args, _ := o.at(place...).([]any)
			o.set(append(args, "--service-cluster-ip-range="+inv.Cluster.ServiceCIDR.String()), place...)
			c.onHosts(o, releaseKubeRouter)
		}
		r := o.resource()
		r.Addon, r.Owner = true, policyAddon
		objects = append(objects, r)
	}
	c.addon(policyAddon, objects, append(images, c.served()...))
}

// networkPolicyQueries queries the NetworkPolicies if kinstall's network would not enforce them.
func networkPolicyQueries(p *Plan) []fact.Query {
	if !p.Inventory.Kubernetes() || !p.Inventory.Network.Bridged() || p.Inventory.Network.Policies || p.Dismantles() {
		return nil
	}
	return []fact.Query{{Kind: fact.KindNetworkPolicies}}
}

// IdlePolicies warns about NetworkPolicies that no controller enforces. The API accepts them
// silently, so their authors believe that pods are isolated.
func (d *Delta) IdlePolicies() []Problem { return idlePolicies(d.Plan.look(), d.Observed) }

func idlePolicies(p *index, observed Observed) []Problem {
	found, err := observed.Cluster.NetworkPolicies()
	if err != nil || found.Count == 0 || found.Enforced {
		return nil // no policies, enforced, or unknown
	}
	policies, have := "policy", "has"
	if found.Count > 1 {
		policies, have = "policies", "have"
	}
	where := found.Namespaces
	if more := len(where) - mostNamespaces; more > 1 {
		where = append(where[:mostNamespaces:mostNamespaces], fmt.Sprintf("%d more", more))
	}
	do := "set policies = true in its block (docs/guides/networks.md#network-policies)"
	if p.Inventory.DualStack() {
		do = "add a controller that enforces them (docs/guides/addons.md#network-policies)"
	}
	return []Problem{{Cluster, fmt.Sprintf("%d network %s (in %s) %s no effect with network %q: %s", found.Count, policies, enumerate(where), have, p.Inventory.Network.Kind, do), ""}}
}
