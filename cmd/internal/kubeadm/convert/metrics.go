package convert

import "k8s.io/apimachinery/pkg/labels"

// metricsServices notes the Services that lose their endpoints, because a unit replaces their pods.
func (c *converter) metricsServices() {
	replaced := map[string]labels.Set{}
	for _, n := range c.masters {
		if p := n.pods[etcd]; p != nil && len(p.Labels) > 0 {
			replaced[etcd] = p.Labels
		}
	}
	if c.tree.child("kube_proxy", "").values["mode"] != "none" {
		replaced["kube-proxy"] = c.cluster.Proxy.Spec.Template.Labels
	}
	for _, service := range c.cluster.Services.Items {
		for _, name := range sortedKeys(replaced) {
			if selector := service.Spec.Selector; len(selector) > 0 && labels.SelectorFromSet(selector).Matches(replaced[name]) {
				c.note("The Service kube-system/%s loses its endpoints, because kinstall runs %s as a systemd unit. For Prometheus, list the nodes' addresses instead; see docs/guides/addon-recipes.md.", service.Name, name)
			}
		}
	}
}
