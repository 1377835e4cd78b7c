package component

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The gates method adds the health checks between the stages of an installation. API servers wait
// for etcd. Workers wait for all API servers and the load balancer. Finally, every node must be
// Ready.
func (c *Compiler) gates() {
	inv := c.Inventory
	var members, servers [][]model.StepID
	for _, h := range inv.With(inventory.RoleEtcd) {
		members = append(members, model.IDOf(h.Name, resource.Unit{Name: layout.EtcdService}))
	}
	if len(members) > 0 {
		c.Add(model.Cluster, c.etcdGate(), members...)
	}
	if !inv.Kubernetes() {
		return
	}

	for _, h := range inv.With(inventory.RoleMaster) {
		gate := c.apiServerGate(*h)
		servers = append(servers, model.IDOf(model.Cluster, gate))
		c.Add(model.Cluster, gate,
			[]model.StepID{model.ServerStep(h.Name)},
			model.IDOf(h.Name, resource.Unit{Name: layout.KubeletUnit}))
	}
	// Wait for all API servers, not just the first. A server that has not loaded its RBAC rules yet
	// rejects kubelets, which then back off for several seconds.
	if b, ok := BalancerOf(inv); ok && b.Local {
		// Check each node's local load balancer. Nodes don't use the cluster endpoint, so it is not
		// checked.
		for _, h := range inv.Nodes() {
			c.Add(model.Cluster, balancerGate(h.Name, b), append(servers, model.IDOf(h.Name, resource.Unit{Name: b.Unit}))...)
		}
	} else {
		for _, h := range inv.Hosts {
			if ok && b.On(inv, h) {
				servers = append(servers, model.IDOf(h.Name, resource.Unit{Name: b.Unit}))
			}
			if OnVirtualAddress(inv, h) {
				servers = append(servers, model.IDOf(h.Name, resource.Unit{Name: layout.KeepalivedUnit}))
			}
		}
		c.Add(model.Cluster, c.endpointGate(), servers...)
		c.virtualAddressGate()
	}

	for _, h := range inv.Nodes() {
		after := [][]model.StepID{model.IDOf(h.Name, resource.Unit{Name: layout.KubeletUnit}), model.IDOf(model.Cluster, resource.Node{Name: h.Name})}
		if inv.Network.Bridged() {
			c.Add(model.Cluster, resource.Gate{
				Check:   resource.Check{Kind: resource.CheckNode, Host: h.Name, Text: "the node is Ready"},
				Watches: []resource.Process{{Host: h.Name, Unit: layout.KubeletUnit}},
			},
				append(after, model.IDOf(h.Name, resource.File{Path: layout.CNIConfig}))...)
		}
		// With an external network, nodes become Ready only after the user installs a CNI plugin.
	}
}

func (c *Compiler) apiServerGate(h inventory.Host) resource.Gate {
	return resource.Gate{
		Check:   resource.Check{Kind: resource.CheckAPIServer, Host: h.Name, Text: "/readyz at " + HostPort(h.Address, layout.APIServerPort)},
		Watches: []resource.Process{{Host: h.Name, Unit: layout.KubeletUnit}, {Host: h.Name, Pod: layout.APIServerPod}},
	}
}

func (c *Compiler) endpointGate() resource.Gate {
	gate := resource.Gate{Check: resource.Check{Kind: resource.CheckEndpoint, Text: "/readyz at " + c.Inventory.Cluster.Endpoint.String()}}
	if b, ok := BalancerOf(c.Inventory); ok {
		for _, host := range c.Inventory.LoadBalancer.Hosts {
			gate.Watches = append(gate.Watches, resource.Process{Host: host, Unit: b.Unit})
			if c.Inventory.VirtualAddress().IsValid() {
				gate.Watches = append(gate.Watches, resource.Process{Host: host, Unit: layout.KeepalivedUnit})
			}
		}
		sortWatches(gate.Watches)
	}
	return gate
}

// balancerGate returns a health check that waits until the API answers through a host's load
// balancer.
func balancerGate(host string, b BalancerKind) resource.Gate {
	return resource.Gate{Check: throughBalancer(host), Watches: []resource.Process{{Host: host, Unit: b.Unit}}}
}

// The method "served" returns the health checks for the API's availability. Steps that apply
// Kubernetes objects wait for them.
func (c *Compiler) served() []model.StepID {
	if !c.Inventory.BalancesLocally() {
		return model.IDOf(model.Cluster, c.endpointGate())
	}
	var servers []model.StepID
	for _, m := range c.Inventory.With(inventory.RoleMaster) {
		servers = append(servers, model.IDOf(model.Cluster, c.apiServerGate(*m))...)
	}
	return servers
}

// servedTo returns the health checks that show that a worker can reach the API.
func (c *Compiler) servedTo(h inventory.Host) []model.StepID {
	if b, ok := BalancerOf(c.Inventory); ok && b.Local {
		return model.IDOf(model.Cluster, balancerGate(h.Name, b))
	}
	return model.IDOf(model.Cluster, c.endpointGate())
}

func sortWatches(watches []resource.Process) {
	slices.SortFunc(watches, func(a, b resource.Process) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Unit, b.Unit))
	})
}

const (
	// NetworkCheck is the name of the DaemonSet whose pods test the pod network. It is also the
	// name of the headless Service that lists the addresses of those pods.
	NetworkCheck = "network-check"
	// CheckPods selects the pods of the NetworkCheck DaemonSet in a fact.KindPods query.
	CheckPods = "kube-system/" + NetworkCheck
	// DNSPods selects the cluster DNS pods in a fact.KindPods query.
	DNSPods = "kube-system/kube-dns"
	// APIIndex is the offset of the API's address in the Service network.
	APIIndex = 1
)

// DNSDeployment identifies the Deployment of the cluster DNS.
var DNSDeployment = resource.Object{APIVersion: "apps/v1", Kind: "Deployment", Namespace: "kube-system", Name: "coredns"}.ID()

// DNSDaemonSet identifies the DaemonSet that dns.per_node adds to the Deployment.
var DNSDaemonSet = resource.Object{APIVersion: "apps/v1", Kind: "DaemonSet", Namespace: "kube-system", Name: "coredns-node"}.ID()

// UsableGate is the ID of the final health check: pods start on every node, reach each other and
// resolve names.
var UsableGate = resource.Gate{Check: resource.Check{Kind: resource.CheckUsable}}.ID()

// The method "usable" adds the pods that test the network, and the final health check, which waits
// until those pods work. The check runs after every step that is needed to start pods, carry their
// traffic or resolve names.
func (c *Compiler) usable() {
	inv := c.Inventory
	var after []model.StepID
	for i := range c.Steps {
		s := &c.Steps[i]
		switch r := s.Resource.(type) {
		case resource.Gate:
			if r.Kind != resource.CheckNode {
				continue
			}
		case resource.Unit:
			if s.Block == model.BlockEtcd || s.Block == model.BlockLoadBalancer || r.Name == layout.EtcdProxyUnit {
				continue
			}
		case resource.Node:
		default:
			if s.Block != model.BlockDNS && !model.CarriesPods(s.Resource.ID()) {
				continue
			}
		}
		after = append(after, s.ID())
	}
	for _, o := range c.objects("objects/network-check.yaml") {
		if o.kind() == "DaemonSet" {
			o.set(c.reference(layout.ReleasePause), "spec", "template", "spec", "containers", 0, "image")
		}
		after = append(after, c.Add(model.Cluster, o.resource(), c.served()))
	}
	c.Add(model.Cluster, resource.Gate{
		Check: resource.Check{Kind: resource.CheckUsable, Text: "pods start on every node, reach each other and resolve names"},
		Asks:  UsableQueries(inv),
	}, after)
}

// UsableQueries returns the API queries that show whether pods work.
func UsableQueries(inv *inventory.Inventory) []fact.Query {
	queries := []fact.Query{{Kind: fact.KindPods, Name: CheckPods}}
	if inv.DNS.Kind == DNSCoreDNS {
		queries = append(queries, fact.Query{Kind: fact.KindPods, Name: DNSPods})
	}
	if !inv.Network.Bridged() {
		queries = append(queries, fact.Query{Kind: fact.KindDaemonSets})
	}
	return queries
}
