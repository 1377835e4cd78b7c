package component

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// placeDNSPods keeps the replicas of CoreDNS from all running on one node, and spreads them across
// the labels of dns.spread. A preference for different nodes is not enough: all pods would start on
// the first node that is Ready, or move to one node during a drain, and stay there. With these rules,
// a pod that has no other node is pending until its node is back.
func placeDNSPods(inv *inventory.Inventory, deployment object) {
	across := func(label string) map[string]any {
		// Only pods of the same revision count, so that a rollout needs no spare node.
		return map[string]any{"topologyKey": label, "labelSelector": deployment.at("spec", "selector"), "matchLabelKeys": []any{"pod-template-hash"}}
	}
	var constraints []any
	switch replicas, nodes, rule := DNSReplicas(inv), dnsNodes(inv), across("kubernetes.io/hostname"); {
	case replicas < 2 || nodes < 2:
	case replicas <= nodes:
		deployment.set(map[string]any{"requiredDuringSchedulingIgnoredDuringExecution": []any{rule}}, "spec", "template", "spec", "affinity", "podAntiAffinity")
	default: // while only one node is schedulable, that node gets half of the replicas
		rule["maxSkew"], rule["minDomains"] = (replicas+1)/2, 2
		rule["whenUnsatisfiable"], rule["nodeTaintsPolicy"] = "DoNotSchedule", "Honor"
		constraints = append(constraints, rule)
	}
	for _, label := range inv.DNS.Spread {
		rule := across(label)
		rule["maxSkew"], rule["whenUnsatisfiable"] = 1, "ScheduleAnyway"
		constraints = append(constraints, rule)
	}
	if len(constraints) > 0 {
		deployment.set(constraints, "spec", "template", "spec", "topologySpreadConstraints")
	}
}

// limitDNSRollout sets how many replicas may be unavailable during a rollout. That must include the
// replicas that are pending while one node is cordoned, or the last old pod would never stop.
func limitDNSRollout(inv *inventory.Inventory, deployment object) {
	unavailable := 1
	switch replicas, nodes := DNSReplicas(inv), dnsNodes(inv); {
	case nodes == 2:
		unavailable = replicas / 2
	case replicas == 1 || inv.DNS.Extended() && replicas != nodes: // keep each pod until its successor is ready
		unavailable = 0
	}
	deployment.set(unavailable, "spec", "strategy", "rollingUpdate", "maxUnavailable")
	if inv.DNS.Extended() && unavailable > 0 { // CoreDNS can be ready for a moment before it detects a forwarding loop
		deployment.set(5, "spec", "minReadySeconds")
	}
}

// dnsNodes counts the nodes that accept the replicas, whose tolerations are in objects/coredns.yaml.
func dnsNodes(inv *inventory.Inventory) int {
	return len(slices.DeleteFunc(inv.Nodes(), func(h *inventory.Host) bool {
		return h.State != inventory.StateActive || slices.ContainsFunc(h.Taints, func(t inventory.Taint) bool {
			tolerated := t.Key == "CriticalAddonsOnly" || t.Key == "node-role.kubernetes.io/control-plane" && t.Effect == "NoSchedule"
			return !tolerated && t.Effect != "PreferNoSchedule"
		})
	}))
}

// DNSFollowsDrains reports whether the loss of a node may have changed CoreDNS's Deployment, which
// must then wait for that node's drain. A drain can't evict a single replica without an outage. And
// a drain and a rollout that run together could each stop one of two replicas.
func DNSFollowsDrains(inv *inventory.Inventory) bool {
	return DNSReplicas(inv) == 1 || dnsNodes(inv) < DNSReplicas(inv)
}

// drainsBeforeDNS returns the steps of the drained nodes for which CoreDNS's Deployment waits.
func drainsBeforeDNS(inv *inventory.Inventory) (steps []model.StepID) {
	if !DNSFollowsDrains(inv) {
		return nil
	}
	for _, h := range inv.Nodes() {
		if h.State == inventory.StateDrained {
			steps = append(steps, model.IDOf(model.Cluster, resource.Node{Name: h.Name})...)
		}
	}
	return steps
}

// DNSReplicas returns the number of pods of CoreDNS's Deployment.
func DNSReplicas(inv *inventory.Inventory) int {
	return cmp.Or(inv.DNS.Replicas, min(2, len(inv.Nodes())))
}

// dnsOnEachNode returns a DaemonSet that runs the pod of CoreDNS's Deployment on every node.
func (c *Compiler) dnsOnEachNode(deployment resource.Object) resource.Object {
	var source object
	_ = json.Unmarshal(deployment.Manifest, &source) // can't fail, because object.resource has encoded it
	set := c.objects("objects/coredns-node.yaml")[0]
	for _, field := range []string{"containers", "volumes", "dnsPolicy", "nodeSelector", "serviceAccountName"} {
		set.set(source.at("spec", "template", "spec", field), "spec", "template", "spec", field)
	}
	set.set("25m", "spec", "template", "spec", "containers", 0, "resources", "requests", "cpu") // a pod serves only one node
	return set.resource()
}
