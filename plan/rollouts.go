package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/rollout"
)

// Rollout describes, as plain data, the rolling update of a service on a running cluster. The
// members of a group change one after another. Package rollout makes the decisions.
type Rollout struct {
	Group string // one of the constants below
	// Before must pass before a running member is changed. It shows that the other members can take
	// over.
	Before []resource.Gate
	// After must pass, and still pass after a settling time, before the change counts as done.
	// Otherwise the member's files are rolled back.
	After []resource.Check
	// Drains are the load balancers that must send the member no new connections during its update.
	// An API server that has just started listening may not have loaded its authorization rules
	// yet.
	Drains []Drain
	// Evacuate is the node to cordon and drain before the member changes, or "". The node is
	// uncordoned after the member passes its health check or is rolled back. The plan queries the
	// node's pods (fact.Query.Pods) if it has to show their number.
	Evacuate string
	// Timeout limits the wait for After; 0 for the default.
	Timeout time.Duration
}

// Drain holds a balancer's normal configuration and the one without the member that is being
// updated.
type Drain struct {
	Host    string
	Unit    string        // the unit to reload
	File    resource.File // the normal configuration
	Without []byte
}

// The rolling update groups, in the order in which a plan lists them.
const (
	groupEtcd           = "etcd"
	groupAPIServers     = "apiserver"
	groupControllers    = "controllers"
	groupBalancers      = "balancer"
	groupLocalBalancers = "balancer-local"
	groupVirtualAddress = "vip"
	groupNetworks       = "network"
	groupMasterRuntimes = "runtime-masters"
	groupMasterKubelets = "kubelet-masters"
	groupWorkerRuntimes = "runtime-workers"
	groupWorkerKubelets = "kubelet-workers"
	groupProxies        = "kube-proxy"
)

// kubeletsTitle is the component name that the kubelet groups share.
const kubeletsTitle = "kubelets"

// groupTitles holds each group's title in a plan, and the component name if several groups run the
// same component.
var groupTitles = []struct{ name, title, program string }{
	{groupEtcd, "etcd's members", ""},
	{groupAPIServers, "API servers", ""},
	{groupControllers, "controller managers, schedulers", ""},
	{groupBalancers, "load balancers", ""},
	{groupLocalBalancers, "load balancers of nodes", ""},
	{groupVirtualAddress, "the virtual address", ""},
	{groupNetworks, "programs of the pod network", ""},
	{groupMasterRuntimes, "runtimes of masters", "runtimes"},
	{groupMasterKubelets, "kubelets of masters", kubeletsTitle},
	{groupWorkerRuntimes, "runtimes of workers", "runtimes"},
	{groupWorkerKubelets, "kubelets of workers", kubeletsTitle},
	{groupProxies, "kube-proxies", ""},
}

// Groups returns an inventory's rolling update groups. Once a group's first member has passed its
// health check, the group changes one member at a time. For components on workers, the rollout
// block sets that number.
func Groups(inv *inventory.Inventory) []rollout.Group {
	workers := len(inv.Hosts) - len(inv.With(inventory.RoleMaster))
	var groups []rollout.Group
	for _, g := range groupTitles {
		group := rollout.Group{Name: g.name, Program: g.program, AtOnce: 1}
		switch g.name {
		case groupNetworks, groupLocalBalancers, groupWorkerRuntimes, groupWorkerKubelets, groupProxies:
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

// ProgramTitle returns the name of the component that a group's members run. After a failure, no
// instance of that component is changed, in any group.
func ProgramTitle(name string) string {
	for _, g := range groupTitles {
		if g.name == name && g.program != "" {
			return g.program
		}
	}
	return GroupTitle(name)
}

// serving adds a unit that is changed by a rolling update.
func (c *compiler) serving(host string, u resource.Unit, r Rollout, after ...[]StepID) StepID {
	return c.addStep(Step{Host: host, Resource: u, Rollout: &r}, after...)
}

// unitRuns returns the first check after a unit starts: its process is running.
func unitRuns(host, unit string) resource.Check {
	return resource.Check{Kind: resource.CheckProcess, Host: host, Process: resource.Process{Host: host, Unit: unit}, Text: unit + " runs"}
}

func podRuns(host, pod string) resource.Check {
	return resource.Check{Kind: resource.CheckProcess, Host: host, Process: resource.Process{Host: host, Pod: pod}, Text: pod + " runs"}
}

func nodeReady(host string) resource.Check {
	return resource.Check{Kind: resource.CheckNode, Host: host, Text: "node " + host + " is Ready"}
}

func nodeReadyGate(host string) resource.Gate {
	return resource.Gate{Check: nodeReady(host), Watches: []resource.Process{{Host: host, Unit: KubeletUnit}}}
}

// elsewhere returns a gate for every other host with a role. The gates are sorted by host name, so
// that the order of host blocks does not affect the plan's content.
func (c *compiler) elsewhere(h inventory.Host, role string, gate func(inventory.Host) resource.Gate) []resource.Gate {
	var gates []resource.Gate
	for _, other := range c.inventory.With(role) {
		if other.Name != h.Name {
			gates = append(gates, gate(*other))
		}
	}
	slices.SortFunc(gates, func(a, b resource.Gate) int { return strings.Compare(a.Host, b.Host) })
	return gates
}

// etcdRollout changes a member only when the other members are healthy.
func (c *compiler) etcdRollout(h inventory.Host) Rollout {
	return Rollout{
		Group: groupEtcd,
		Before: []resource.Gate{{
			Check:   resource.Check{Kind: resource.CheckEtcdWithout, Host: h.Name, Text: "the other members are healthy under one leader"},
			Watches: c.etcdMembers(h.Name),
		}},
		After: []resource.Check{unitRuns(h.Name, etcdUnit), {Kind: resource.CheckEtcd, Host: h.Name, Text: "the member is healthy and follows a leader"}},
	}
}

func (c *compiler) apiServerRollout(h inventory.Host) Rollout {
	return Rollout{
		Group:  groupAPIServers,
		Before: c.elsewhere(h, inventory.RoleMaster, c.apiServerGate),
		After:  []resource.Check{podRuns(h.Name, apiServerPod), c.apiServerGate(h).Check},
		Drains: slices.SortedFunc(slices.Values(c.drained[h.Name]), func(a, b Drain) int { return strings.Compare(a.Host, b.Host) }),
	}
}

// controllerRollout returns the rollout of a component that reports its health at /healthz.
func (c *compiler) controllerRollout(h inventory.Host, pod string, healthz func(inventory.Host) string) Rollout {
	healthy := func(on inventory.Host) resource.Check {
		return resource.Check{Kind: resource.CheckHealthz, Host: on.Name, URL: healthz(on), Text: fmt.Sprintf("%s on %s is well", pod, on.Name)}
	}
	return Rollout{
		Group: groupControllers,
		Before: c.elsewhere(h, inventory.RoleMaster, func(other inventory.Host) resource.Gate {
			return resource.Gate{Check: healthy(other), Watches: []resource.Process{{Host: other.Name, Unit: KubeletUnit}, {Host: other.Name, Pod: pod}}}
		}),
		After: []resource.Check{podRuns(h.Name, pod), healthy(h)},
	}
}

// nodeRollout returns the rollout of a node's container runtime or kubelet. With an external
// network a node is not Ready until the user installs a CNI plugin, so the Ready checks depend on
// the observed state: Delta.checkExternalNetwork adds them.
func (c *compiler) nodeRollout(h inventory.Host, masters, workers string, after ...resource.Check) Rollout {
	r := Rollout{Group: workers, After: after}
	if h.IsNode() && c.inventory.Network.Bridged() {
		r.After = append(r.After, nodeReady(h.Name))
	}
	if h.Has(inventory.RoleMaster) {
		r.Group = masters
		if c.inventory.Network.Bridged() {
			r.Before = c.elsewhere(h, inventory.RoleMaster, func(other inventory.Host) resource.Gate { return nodeReadyGate(other.Name) })
		}
	}
	return r
}

func (c *compiler) runtimeRollout(h inventory.Host, unit string, after ...resource.Check) Rollout {
	return c.nodeRollout(h, groupMasterRuntimes, groupWorkerRuntimes, slices.Concat([]resource.Check{unitRuns(h.Name, unit)}, after)...)
}

// balancerRollout changes a balancer only while the API is reachable through the other balancers. A
// node-local balancer serves only its own host, so no other balancer is checked.
func (c *compiler) balancerRollout(h inventory.Host, b balancerKind) Rollout {
	r := Rollout{Group: groupBalancers, After: []resource.Check{unitRuns(h.Name, b.unit), throughBalancer(h.Name)}}
	if b.local {
		r.Group = groupLocalBalancers
		return r
	}
	for _, other := range slices.Sorted(slices.Values(c.inventory.LoadBalancer.Hosts)) {
		if other != h.Name {
			r.Before = append(r.Before, balancerGate(other, b))
		}
	}
	return r
}

func throughBalancer(host string) resource.Check {
	return resource.Check{Kind: resource.CheckEndpoint, Host: host, Text: "/readyz through " + host}
}

// networkRollout returns the rollout of a pod network daemon. Pod connectivity is checked by the
// gates of Delta.handOver.
func networkRollout(host, unit string) *Rollout {
	return &Rollout{Group: groupNetworks, After: []resource.Check{unitRuns(host, unit)}}
}

// proxyRollout checks kube-proxy's health endpoint, unless the user has disabled it.
func proxyRollout(host, unit, healthz string) Rollout {
	r := Rollout{Group: groupProxies, After: []resource.Check{unitRuns(host, unit)}}
	if healthz != "" {
		r.After = append(r.After, resource.Check{Kind: resource.CheckHealthz, Host: host, URL: healthz, Text: "kube-proxy on " + host + " is well"})
	}
	return r
}
