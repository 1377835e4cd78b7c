package status

import (
	_ "embed"
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

//go:embed stale_rules.sh
var staleRulesScript string

const staleRulesQuery = "stale-rules"

// staleRules reports the nodes on which kube-proxy once used the other iptables backend. The kernel
// evaluates the rules of both backends, and nothing updates the old ones.
func (j *judge) staleRules() {
	for _, host := range j.Plan.Hosts() {
		if backend, _ := j.Observed.Facts(host).Condition(staleRulesQuery); len(backend) > 0 {
			j.find(Error, "iptables-stale-rules", host,
				fmt.Sprintf("iptables-%s has stale rules of kube-proxy, which may send traffic to pods that no longer exist", backend[0]),
				fmt.Sprintf("`iptables-%s -t nat -S` lists them, and `kinstall reboot %s -limit %s` removes them", backend[0], j.file, host))
		}
	}
}

// unknownNodes reports the Node objects that are not nodes of the inventory. Other nodes have no
// routes to their pods. A Node that gets no new pods, such as a virtual kubelet, is only a note.
func (j *judge) unknownNodes() {
	nodes := j.Observed.Cluster.Nodes()
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if _, known := j.inventory.Host(name); known || slices.ContainsFunc(j.Leaving, func(l plan.Departure) bool { return l.Name == name }) {
			continue
		}
		text := fmt.Sprintf("the Node %s is not in the inventory", name)
		if node := nodes[name]; node.Unschedulable || slices.ContainsFunc(node.Taints, func(t fact.Taint) bool { return t.Effect != "PreferNoSchedule" }) {
			j.doc.Notes = append(j.doc.Notes, text)
			continue
		}
		j.find(Error, "node-not-in-inventory", "", text+", but gets pods",
			fmt.Sprintf("add its host block. Or run `kubectl drain %s --ignore-daemonsets`, then `systemctl disable --now kubelet` on that machine, then `kubectl delete node %[1]s`", name))
	}
}
