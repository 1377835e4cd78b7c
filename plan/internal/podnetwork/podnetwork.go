// Package podnetwork recognizes an external pod network, such as Cilium, and decides how an apply
// checks it.
package podnetwork

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// traffic maps the DaemonSets of well-known networks to the traffic that they send between hosts.
var traffic = map[string]string{
	"antrea-agent":    "UDP port 6081",
	"calico-node":     "UDP port 4789 (VXLAN), or IP protocol 4 (IP-in-IP) and TCP port 179",
	"canal":           "UDP port 8472",
	"cilium":          "UDP port 8472 (VXLAN) or 6081 (Geneve), unless a values file sets tunnelPort",
	"kube-flannel-ds": "UDP port 8472",
	"kube-ovn-cni":    "UDP port 6081",
}

// Tunnel describes the traffic that carries the pods' packets between hosts, such as "UDP port 8472".
// It returns "" if the network has no tunnel, or is unknown.
func Tunnel(inv *inventory.Inventory, cluster fact.Set) string {
	switch n := inv.Network; {
	case n.Kind == inventory.NetworkOpenVSwitch && n.Tunnel == inventory.TunnelGRE:
		return "IP protocol 47"
	case n.Kind == inventory.NetworkOpenVSwitch:
		return "UDP port 4789"
	case n.Kind == inventory.NetworkFlannel && n.Backend == inventory.FlannelVXLAN:
		return "UDP port 8472"
	}
	names, _ := cluster.DaemonSets() // queried only for an external network
	for _, a := range inv.Addons {
		if port, _ := strconv.Atoi(fmt.Sprint(a.Values["tunnelPort"])); port > 0 && slices.Contains(names, "cilium") { // 0 selects the default
			return fmt.Sprint("UDP port ", port)
		}
	}
	for _, name := range names {
		if traffic[name] != "" {
			return traffic[name]
		}
	}
	return ""
}

// Provided reports whether every node gets the external network without a further action of the user.
func Provided(inv *inventory.Inventory, cluster fact.Set) bool {
	return !inv.Network.Bridged() && (inv.Network.Addon != "" || Tunnel(inv, cluster) != "")
}

// isNetwork reports whether an object runs a well-known network, or its operator.
func isNetwork(o resource.Object) bool {
	return o.Kind == "DaemonSet" && traffic[o.Name] != "" || o.Kind == "Deployment" && o.Name == "tigera-operator"
}

// CodeUnchecked is the code of the risk that an apply does not check the pod network of some nodes.
const CodeUnchecked = "network-unchecked"

// Check adapts the final health check to an external network, and returns what stays unchecked. If
// an add-on or a DaemonSet provides the network, the check waits for it, and all nodes must be Ready.
// Otherwise, the check covers only the nodes that are Ready.
func Check(v model.View, items []model.Item) []model.Problem {
	inv := v.Plan.Inventory
	if inv.Network.Bridged() {
		return nil
	}
	final, addon := findSteps(inv, items)
	if final == nil {
		return nil
	}
	gate := final.Step.Resource.(resource.Gate)
	var nodes []fact.Query
	var unready []string
	replaces := false
	for _, h := range inv.Nodes() {
		if !v.Plan.Covers(h.Name) || v.Unreachable[h.Name] != nil {
			continue
		}
		facts := v.Observed.Facts(h.Name)
		_, installed := facts.Host.State.Record(string(layout.UnitID(layout.KubeletUnit)))
		if node, err := v.Observed.Cluster.Node(h.Name); !node.Ready && (err == nil || !installed) {
			unready = append(unready, h.Name)
		}
		nodes, replaces = append(nodes, fact.Query{Kind: fact.KindNode, Name: h.Name}), replaces || model.HasOwnCNI(facts)
	}
	switch runs := final.Change.Action == resource.Wait; {
	case replaces: // the running pods are on the network that this apply removes
		final.Change.Action = resource.NoOp
		return []model.Problem{{Code: CodeUnchecked, Host: model.Cluster, Summary: "apply does not check the new pod network", Hint: "reboot all nodes afterwards, and run `kinstall status`"}}
	case addon != nil || Provided(inv, v.Observed.Cluster):
		awaitNodes(final, addon, nodes)
	case runs && len(unready) > 0:
		gate.Text = "pods start on the nodes that are Ready, reach each other and resolve names"
		if final.Step.Resource = gate; len(unready) == len(nodes) {
			final.Change.Action = resource.NoOp
		}
		return []model.Problem{{Code: CodeUnchecked, Host: model.Cluster, Summary: "apply does not check the pod network on " + model.SomeHosts(unready) + ", because kinstall does not know what installs it",
			Hint: "if an add-on installs it, set `addon` in the network block. Otherwise, install it there and run `kinstall status`"}}
	}
	return nil
}

// Require makes the final health check run after the network's add-on, for all nodes. It returns the
// check's step.
func Require(v model.View, items []model.Item) model.StepID {
	var nodes []fact.Query
	for _, h := range v.Plan.Inventory.Nodes() {
		nodes = append(nodes, fact.Query{Kind: fact.KindNode, Name: h.Name})
	}
	final, addon := findSteps(v.Plan.Inventory, items)
	awaitNodes(final, addon, nodes)
	final.Change.Action = resource.Wait
	return final.Step.ID()
}

// awaitNodes makes the final health check wait for the nodes, and for the add-on if it is not nil.
func awaitNodes(final, addon *model.Item, nodes []fact.Query) {
	gate := final.Step.Resource.(resource.Gate)
	gate.Asks = slices.Concat(gate.Asks, nodes)
	if final.Step.Resource = gate; addon != nil {
		final.Step.After = model.SortedIDs(append(slices.Clone(final.Step.After), addon.Step.ID()))
		if addon.Change.Action == resource.Wait {
			final.Change.Action = resource.Wait
		}
	}
}

// findSteps returns the final health check, and the health check of the network's add-on. Both may be nil.
func findSteps(inv *inventory.Inventory, items []model.Item) (final, addon *model.Item) {
	name, gates := inv.Network.Addon, map[resource.ID]*model.Item{}
	for i, item := range items {
		switch r := item.Step.Resource.(type) {
		case resource.Gate:
			gates[r.ID()] = &items[i]
		case resource.Object:
			if name == "" && isNetwork(r) {
				name = r.Owner
			}
		}
	}
	return gates[component.UsableGate], gates[component.AddonGate(name, nil).ID()]
}

// Removed reports the removal of the add-on that provides the pod network.
func Removed(v model.View, items []model.Item) []model.DestructiveChange {
	var addons []string
	for _, orphan := range model.ChangesOf[resource.Orphan](items) {
		o, isObject := resource.ParseObjectID(orphan.Was)
		name := orphan.Record.Addon
		if !isObject || !o.Workload() || name == "" || slices.Contains(addons, name) {
			continue
		}
		record, _ := v.Plan.ClusterRecord(v.Observed, resource.Addon{Name: name}.ID())
		if isNetwork(o) || record.Network && !v.Plan.Has(model.Cluster, component.AddonGate(name, nil).ID()) {
			addons = append(addons, name)
		}
	}
	return model.DestructiveFor("pod-network-removed", addons, inventory.ImpactDisruption, "the pod network of the add-on %s is removed, so all pods lose their connections and no new pod starts",
		"to keep the network, restore the add-on, or replace its block with a `removed` block")
}
