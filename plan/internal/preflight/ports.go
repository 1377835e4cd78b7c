package preflight

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// CheckPorts reports required ports that another process uses. Before the first apply, it checks
// all ports. On an installed host, it checks only the ports that the inventory can change: those of
// the load balancer, the etcd proxy and exposed metrics. A load balancer that can't bind a new port
// would silently keep its old configuration.
func CheckPorts(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	balancing := map[int]string{}
	balancerPorts(balancing, inv, host)
	need := maps.Clone(balancing)
	own := component.BalancersKnown(o.Facts)
	first := len(o.Facts.Host.State.Resources) == 0
	if first {
		componentPorts(need, inv, host)
	}
	if config, _ := o.Facts.File(layout.EtcdProxyConfig); component.OnEtcdProxy(inv, host) && (!config.Exists || o.Facts.Host.Listening[layout.EtcdProxyPort] != "haproxy") {
		need[layout.EtcdProxyPort] = "the etcd proxy"
	}
	component.AddMetricsPorts(need, inv, host, o.Facts.Host.Listening, !first)
	var problems []model.Problem
	for _, port := range slices.Sorted(maps.Keys(need)) {
		process, taken := o.Facts.Host.Listening[port]
		if !taken || slices.Contains(own, process) || process == "" && !first {
			continue
		}
		by := "another program"
		if process != "" {
			by = process
		}
		hint := "stop that program, or choose another host"
		if slices.Contains(clusterPrograms, process) {
			hint = "the process belongs to an earlier cluster; if that cluster is no longer needed, stop its processes and containers:\n" + StopCluster
		}
		if b, _ := component.BalancerOf(inv); balancing[port] != "" {
			hint = "stop that program, or choose another `port` in the load_balancer block"
			if process == b.Program {
				// The load balancer itself listens on the port, because of existing configuration
				// that kinstall keeps.
				hint = fmt.Sprintf("the port is in %[1]s's existing configuration, which kinstall keeps: remove port %[2]d from it, or choose another `port` in the load_balancer block. To find the line:\n"+"grep -rnw %[2]d /etc/%[1]s", process, port)
			}
		}
		problems = append(problems, model.Problem{Code: "port-taken", Host: host.Name, Summary: fmt.Sprintf("port %d, which %s needs, is taken by %s", port, need[port], by), Hint: hint})
	}
	return problems
}

// clusterPrograms are the processes whose ports a new cluster needs. The kernel truncates process
// names to 15 characters.
var clusterPrograms = []string{"etcd", "kubelet", "kube-apiserver", "kube-controller", "kube-scheduler"}

// StopCluster is the shell command, for hints, that stops a cluster's components. It also kills the
// containers, because stopping the kubelet leaves them running.
const StopCluster = "systemctl stop kubelet etcd; ctr -n k8s.io tasks ls -q | xargs -r -n 1 ctr -n k8s.io tasks kill -s KILL"

// componentPorts adds the ports of a host's components, except those of load balancers.
func componentPorts(need map[int]string, inv *inventory.Inventory, host inventory.Host) {
	if host.Has(inventory.RoleEtcd) {
		need[layout.EtcdClientPort], need[layout.EtcdPeerPort] = "etcd", "etcd"
	}
	if host.Has(inventory.RoleMaster) {
		need[layout.APIServerPort], need[layout.ControllerPort], need[layout.SchedulerPort] = "the API server", "the controller manager", "the scheduler"
	}
	if host.IsNode() {
		need[layout.KubeletPort] = "the kubelet"
	}
	if n := inv.Network; host.RunsContainers() && n.Kind == inventory.NetworkBird && n.Mode == inventory.BirdBGP {
		need[bgpPort] = "bird"
	}
}

func balancerPorts(need map[int]string, inv *inventory.Inventory, host inventory.Host) {
	b, ok := component.BalancerOf(inv)
	if !ok || !b.On(inv, host) {
		return
	}
	need[inv.LoadBalancer.ListenPort()] = "the load balancer"
	for _, l := range inv.LoadBalancer.Listeners {
		need[l.Port] = fmt.Sprintf("the load balancer's listener %q", l.Name)
	}
}
