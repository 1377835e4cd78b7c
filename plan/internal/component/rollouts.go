package component

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
)

// kubeletsTitle is the component name that the kubelet groups share.
const kubeletsTitle = "kubelets"

// groupTitles holds the title under which a plan shows each rolling update group. If several groups
// run the same component, the program field names that component.
var groupTitles = []struct{ name, title, program string }{
	{model.GroupEtcd, "etcd's members", ""},
	{model.GroupEtcdProxies, "etcd proxies", ""},
	{model.GroupAPIServers, "API servers", ""},
	{model.GroupControllers, "controller managers, schedulers", ""},
	{model.GroupBalancers, "load balancers", ""},
	{model.GroupLocalBalancers, "node-local load balancers", ""},
	{model.GroupVirtualIP, "the VIP", ""},
	{model.GroupNetworks, "pod network daemons", ""},
	{model.GroupControlPlaneRuntimes, "control-plane runtimes", "runtimes"},
	{model.GroupControlPlaneKubelets, "control-plane kubelets", kubeletsTitle},
	{model.GroupWorkerRuntimes, "worker runtimes", "runtimes"},
	{model.GroupWorkerKubelets, "worker kubelets", kubeletsTitle},
	{model.GroupProxies, "kube-proxies", ""},
}

// Groups returns an inventory's rolling update groups. In each group, one instance is changed first
// and must pass its health check. The other instances then change one at a time. For components on
// workers, the inventory's rollout block sets how many change at a time.
func Groups(inv *inventory.Inventory) []rollout.Group {
	workers := len(inv.Hosts) - len(inv.With(inventory.RoleMaster))
	var groups []rollout.Group
	for _, g := range groupTitles {
		group := rollout.Group{Name: g.name, Program: g.program, AtOnce: 1}
		switch g.name {
		case model.GroupNetworks, model.GroupLocalBalancers, model.GroupWorkerRuntimes, model.GroupWorkerKubelets, model.GroupProxies:
			group.AtOnce = inv.Rollout.Workers.Of(workers)
		}
		groups = append(groups, group)
	}
	for _, s := range inv.Steps {
		groups = append(groups, rollout.Group{Name: stepGroup(s), AtOnce: 1})
	}
	return groups
}

// GroupTitle returns a group's title in a plan.
func GroupTitle(name string) string {
	for _, g := range groupTitles {
		if g.name == name {
			return g.title
		}
	}
	return name
}

// ProgramTitle returns the name of the component that a rolling update group changes, such as
// "kubelets". A failure stops the updates of that component in all groups.
func ProgramTitle(name string) string {
	for _, g := range groupTitles {
		if g.name == name && g.program != "" {
			return g.program
		}
	}
	return GroupTitle(name)
}

// addService adds a unit that is changed by a rolling update.
func (c *Compiler) addService(host string, u resource.Unit, r model.Rollout, after ...[]model.StepID) model.StepID {
	return c.addStep(model.Step{Host: host, Resource: u, Rollout: &r}, append(after, c.oomDropIn(host, u.Name))...)
}

// unitRuns returns a health check that a systemd unit's process is running. It is the first check
// after the unit starts.
func unitRuns(host, unit string) resource.Check {
	return resource.Check{Kind: resource.CheckProcess, Host: host, Process: resource.Process{Host: host, Unit: unit}, Text: unit + " runs"}
}

func podRuns(host, pod string) resource.Check {
	return resource.Check{Kind: resource.CheckProcess, Host: host, Process: resource.Process{Host: host, Pod: pod}, Text: pod + " runs"}
}

// NodeReady returns the check that a node is Ready.
func NodeReady(host string) resource.Check {
	return resource.Check{Kind: resource.CheckNode, Host: host, Text: "node " + host + " is Ready"}
}

// NodeReadyGate returns a health check that waits until a node is Ready.
func NodeReadyGate(host string) resource.Gate {
	return resource.Gate{Check: NodeReady(host), Watches: []resource.Process{{Host: host, Unit: layout.KubeletUnit}}}
}

// gatesOnPeers returns a health check for each host with the given role, except h. The checks are
// sorted by host name, so that reordering the inventory's host blocks does not change the plan.
func (c *Compiler) gatesOnPeers(h inventory.Host, role string, gate func(inventory.Host) resource.Gate) []resource.Gate {
	var gates []resource.Gate
	for _, other := range c.Inventory.With(role) {
		if other.Name != h.Name {
			gates = append(gates, gate(*other))
		}
	}
	slices.SortFunc(gates, func(a, b resource.Gate) int { return strings.Compare(a.Host, b.Host) })
	return gates
}

// etcdRollout returns the rolling update of an etcd member. The member changes only while the other
// members are healthy.
func (c *Compiler) etcdRollout(h inventory.Host) model.Rollout {
	return model.Rollout{
		Group: model.GroupEtcd,
		Before: []resource.Gate{{
			Check:   resource.Check{Kind: resource.CheckEtcdWithout, Host: h.Name, Text: "the other members are healthy and have one leader"},
			Watches: c.etcdMembers(h.Name),
		}},
		After: []resource.Check{unitRuns(h.Name, layout.EtcdService), {Kind: resource.CheckEtcd, Host: h.Name, Text: "the member is healthy and follows a leader"}},
	}
}

func (c *Compiler) apiServerRollout(h inventory.Host) model.Rollout {
	return model.Rollout{
		Group:  model.GroupAPIServers,
		Before: c.gatesOnPeers(h, inventory.RoleMaster, c.apiServerGate),
		After:  []resource.Check{podRuns(h.Name, layout.APIServerPod), c.apiServerGate(h).Check},
		Drains: slices.SortedFunc(slices.Values(c.drained[h.Name]), func(a, b model.Drain) int { return strings.Compare(a.Host, b.Host) }),
	}
}

// controllerRollout returns the rolling update of a controller manager or scheduler. The healthz
// function returns the URL of the component's health endpoint on a host.
func (c *Compiler) controllerRollout(h inventory.Host, pod string, healthz func(inventory.Host) string) model.Rollout {
	healthy := func(on inventory.Host) resource.Check {
		return resource.Check{Kind: resource.CheckHealthz, Host: on.Name, URL: healthz(on), Text: fmt.Sprintf("%s on %s is healthy", pod, on.Name)}
	}
	return model.Rollout{
		Group: model.GroupControllers,
		Before: c.gatesOnPeers(h, inventory.RoleMaster, func(other inventory.Host) resource.Gate {
			return resource.Gate{Check: healthy(other), Watches: []resource.Process{{Host: other.Name, Unit: layout.KubeletUnit}, {Host: other.Name, Pod: pod}}}
		}),
		After: []resource.Check{podRuns(h.Name, pod), healthy(h)},
	}
}

// nodeRollout returns the rolling update of a node's container runtime or kubelet. The update
// includes checks that nodes are Ready, unless the pod network is external. With an external
// network, nodes are not Ready until the user installs a CNI plugin. Delta.checkExternalNetwork
// then decides later whether to add these checks.
func (c *Compiler) nodeRollout(h inventory.Host, masters, workers string, after ...resource.Check) model.Rollout {
	r := model.Rollout{Group: workers, After: after}
	if h.IsNode() && c.Inventory.Network.Bridged() {
		r.After = append(r.After, NodeReady(h.Name))
	}
	if h.Has(inventory.RoleMaster) {
		r.Group = masters
		if c.Inventory.Network.Bridged() {
			r.Before = c.gatesOnPeers(h, inventory.RoleMaster, func(other inventory.Host) resource.Gate { return NodeReadyGate(other.Name) })
		}
	}
	return r
}

func (c *Compiler) runtimeRollout(h inventory.Host, unit string, after ...resource.Check) model.Rollout {
	return c.nodeRollout(h, model.GroupControlPlaneRuntimes, model.GroupWorkerRuntimes, slices.Concat([]resource.Check{unitRuns(h.Name, unit)}, after)...)
}

// balancerRollout returns the rolling update of a load balancer. The balancer changes only while
// the API is reachable through the other balancers. That check is omitted for a node-local
// balancer, because no other balancer can take over for it.
func (c *Compiler) balancerRollout(h inventory.Host, b BalancerKind) model.Rollout {
	r := model.Rollout{Group: model.GroupBalancers, After: []resource.Check{unitRuns(h.Name, b.Unit), throughBalancer(h.Name)}}
	if b.Local {
		r.Group = model.GroupLocalBalancers
		return r
	}
	for _, other := range slices.Sorted(slices.Values(c.Inventory.LoadBalancer.Hosts)) {
		if other != h.Name {
			r.Before = append(r.Before, balancerGate(other, b))
		}
	}
	return r
}

func throughBalancer(host string) resource.Check {
	return resource.Check{Kind: resource.CheckEndpoint, Host: host, Text: "/readyz through " + host}
}

// networkRollout returns the rolling update of a pod network daemon. It checks only that the daemon
// runs. order.Graph.switchNetwork adds the checks that pods can reach each other.
func networkRollout(host, unit string) *model.Rollout {
	return &model.Rollout{Group: model.GroupNetworks, After: []resource.Check{unitRuns(host, unit)}}
}

// proxyRollout returns the rolling update of kube-proxy. It checks kube-proxy's health endpoint,
// unless healthz is "" because the user has disabled that endpoint.
func proxyRollout(host, unit, healthz string) model.Rollout {
	r := model.Rollout{Group: model.GroupProxies, After: []resource.Check{unitRuns(host, unit)}}
	if healthz != "" {
		r.After = append(r.After, resource.Check{Kind: resource.CheckHealthz, Host: host, URL: healthz, Text: "kube-proxy on " + host + " is healthy"})
	}
	return r
}
