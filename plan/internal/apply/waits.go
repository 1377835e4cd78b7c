package apply

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// restartableProxies returns the value of workload.Protection.Proxies. A kube-proxy with a pending
// change may restart only in its rolling update. An ingress controller follows the endpoints itself,
// so the restart of kube-proxy would not protect its requests.
func (d *Delta) restartableProxies() map[string]string {
	if workload.PlacementOf(d.View).HasIngress {
		return nil
	}
	inv, items := d.Plan.Inventory, model.ItemsByID(d.Items)
	_, moved := inv.KubeProxy.Settings["metricsBindAddress"]
	urls := map[string]string{}
	for _, h := range inv.Nodes() {
		if moved || !component.OnProxied(inv, *h) || !d.Plan.Covers(h.Name) {
			return nil
		}
		if unit, _ := d.Observed.Facts(h.Name).Unit(layout.KubeProxyUnit); !unit.Running() {
			continue
		}
		if item := items[model.NewStepID(h.Name, layout.UnitID(layout.KubeProxyUnit))]; item != nil && item.Change.Changes() {
			return nil
		}
		urls[h.Name] = metricsURL(inv, *h)
	}
	for _, l := range d.Leaving { // its pods and NodePorts need current rules during its drain
		address, _ := netip.ParseAddr(l.Address)
		if node, _ := d.Observed.Cluster.Node(l.Name); node.Ready && !l.Forgotten && d.Unreachable[l.Name] == nil {
			urls[l.Name] = metricsURL(inv, inventory.Host{Address: address})
		}
	}
	return urls
}

func metricsURL(inv *inventory.Inventory, h inventory.Host) string {
	return "http://" + cmp.Or(component.KubeProxyMetricsAddress(inv, h), fmt.Sprint("127.0.0.1:", layout.KubeProxyMetricsPort)) + "/metrics"
}

// pendingNodes returns the nodes that are drained and then return to service, if there are several.
func (d *Delta) pendingNodes() (nodes []string) {
	for _, item := range d.Items {
		reboot, _ := item.Step.Resource.(resource.Reboot)
		if r := item.Step.Rollout; r != nil && r.Batch != nil && r.Evacuate != "" && !reboot.Finish && !reboot.Begun {
			nodes = append(nodes, r.Evacuate)
		}
	}
	if len(nodes) < 2 {
		return nil
	}
	return nodes
}

// Precautions announces what the maintenance of some nodes does besides its steps, and its fixed waits.
// A restart of the workloads has no nodes.
func (d *Delta) Precautions(nodes []workload.Maintenance) (risks []model.Problem) {
	add := func(code, format string, args ...any) {
		risks = append(risks, model.Problem{Code: code, Host: model.Cluster, Summary: fmt.Sprintf(format, args...)})
	}
	if d.pendingNodes() != nil {
		add("nodes-tainted", "nodes get a PreferNoSchedule taint until their drain")
	}
	var waits []string
	servers := d.Plan.Inventory.With(inventory.RoleMaster)
	if slices.ContainsFunc(servers, func(h *inventory.Host) bool { return d.restartsBeforeDrain(h.Name, nodes) }) {
		waits = append(waits, fmt.Sprintf("%s for new controllers", fact.ControllerStart))
		if len(servers) == 1 && d.restartableProxies() != nil {
			add("proxies-restarted", "kube-proxy may restart on each node, to reconnect to the restarted API server")
		} else if len(servers) == 1 {
			waits = append(waits, fmt.Sprintf("%s for the nodes to reconnect to the API server", fact.Reconnection))
		}
	}
	if slices.ContainsFunc(nodes, func(m workload.Maintenance) bool { return m.Rest == workload.Stop }) {
		waits = append(waits, fmt.Sprintf("%s on each node for the requests of pods that are not evicted", fact.LongestGrace))
	}
	if slices.ContainsFunc(d.Items, func(item model.Item) bool {
		return item.Step.Rollout != nil && slices.ContainsFunc(item.Step.Rollout.After, func(c resource.Check) bool { return c.Kind == resource.CheckTakenUp })
	}) {
		waits = append(waits, fmt.Sprintf("%s for each new kubelet of the control plane", fact.PodAdoption))
	}
	if len(waits) > 0 {
		add("fixed-waits", "waits up to %s", model.Enumerate(waits))
	}
	return risks
}

// restartsBeforeDrain reports whether a host's API server has just started, or does before the last node's maintenance.
func (d *Delta) restartsBeforeDrain(host string, nodes []workload.Maintenance) bool {
	pod, _ := d.Observed.Facts(host).Pod(layout.APIServerPod)
	return pod.Age < fact.Reconnection ||
		slices.ContainsFunc(nodes[:max(0, len(nodes)-1)], func(m workload.Maintenance) bool { return m.Node == host && m.Rest == workload.Stop }) ||
		slices.ContainsFunc(d.Items, func(item model.Item) bool {
			return item.Step.Host == host && item.Step.ID().Kind() == resource.KindStaticPod && item.Change.Changes()
		})
}
