// Package expected derives the facts that a healthy cluster reports after a plan has been applied.
// `kinstall diff` and the tests use them instead of observing hosts.
package expected

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Cluster is a healthy cluster that matches a plan.
type Cluster struct {
	plan      *model.Index
	keys      *Keys
	byName    map[string]fact.Set
	byAddress map[netip.Addr]string
	members   fact.EtcdMembers
	api
}

// New returns the cluster that a plan installs. The charts are keyed by the name of their release.
func New(p *model.Index, keys *Keys, queries func(host string) []fact.Query, charts map[string]Chart) (*Cluster, error) {
	c := &Cluster{plan: p, keys: keys, byName: map[string]fact.Set{}, byAddress: map[netip.Addr]string{}, api: newAPI(p, charts), members: fact.EtcdMembers{Quorum: true, ClusterID: 1}}
	for i, h := range p.Inventory.Hosts {
		facts := c.newMachine(h.Name)
		facts.Host.State.Cluster, facts.Host.Architecture = p.Inventory.Cluster.Name, cmp.Or(h.Architecture, "amd64")
		for _, q := range queries(h.Name) {
			facts.Put(q.Key(), Bare(q))
		}
		for _, step := range p.ByHost[h.Name] {
			if err := Settle(facts, step.Resource, keys.issue); err != nil {
				return nil, err
			}
		}
		if id := uint64(i + 1); h.Has(inventory.RoleEtcd) {
			directory, _ := facts.File(p.Inventory.Etcd.DataDir)
			facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.MemberDirectory(p.Inventory)}, directory)
			facts.Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(p.Inventory)}, fact.EtcdData{MemberID: id, ClusterID: c.members.ClusterID})
			c.members.Members = append(c.members.Members, fact.EtcdMember{ID: id, Name: h.Name, PeerURLs: []string{etcd.PeerURL(h)}, ClientURLs: []string{"https://" + h.Name}, Healthy: true})
			c.members.Leader = id // so that the members are updated in the inventory's order
		}
		c.byName[h.Name], c.byAddress[h.Address] = facts, h.Name
	}
	return c, nil
}

// Empty returns the machines of an inventory before its first installation.
func Empty(inv *inventory.Inventory, keys *Keys) *Cluster {
	p := &model.Index{Inventory: inv}
	return &Cluster{plan: p, keys: keys, api: newAPI(p, nil)}
}

func (c *Cluster) newMachine(name string) fact.Set {
	return fact.NewSet(fact.Host{
		Hostname: name, MachineID: name, OS: "debian", Time: c.keys.now, DiskFree: map[string]int64{"/": 1 << 40},
		Interfaces: map[string][]string{}, Links: map[string]fact.Link{}, State: fact.State{Version: fact.StateVersion, Resources: map[string]*fact.Record{}},
	})
}

// Record stores the records of the cluster's own resources on the control-plane nodes, as an apply does.
func (c *Cluster) Record(items []model.Item) {
	for _, h := range model.ControlPlane(c.plan.Inventory) {
		for _, item := range items {
			if item.Step.Host == model.Cluster && !item.Change.Record.Empty() {
				c.byName[h.Name].Host.State.Resources[string(item.Step.Resource.ID())] = &item.Change.Record
			}
		}
	}
}

// Reword corrects the changes that the lack of pods and of a history would misrepresent.
func (c *Cluster) Reword(items []model.Item, observed fact.Set) {
	for _, item := range items {
		for i, reason := range item.Change.Reasons {
			if reason.Cause == resource.Drift {
				item.Change.Reasons[i].Cause = resource.Intent
			}
		}
		if node, ok := item.Step.Resource.(resource.Node); ok && node.Schedule == resource.Drained && c.hasPods[node.Name] {
			found, _ := observed.Node(node.Name)
			found.Pods = []fact.NodePod{{}} // a cordoned node without pods would count as drained
			observed.Put(fact.Key{Kind: fact.KindNode, Name: node.Name}, found)
			item.Change.Action = resource.Update
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Intent, Text: "drain: its pods would be evicted"})
		}
	}
}

// Ask answers the queries to a host. Its machine is the one with the same address, else the one with
// the same name, else a new one.
func (c *Cluster) Ask(h inventory.Host, queries []fact.Query) model.Observation {
	name := cmp.Or(c.byAddress[h.Address], h.Name)
	machine, installed := c.byName[name]
	if !installed {
		machine = c.newMachine(name)
	}
	facts := fact.NewSet(machine.Host)
	facts.Host.Architecture, facts.Host.Addresses = cmp.Or(machine.Host.Architecture, h.Architecture, "amd64"), []string{h.Address.String()}
	if h.AddressV6.IsValid() {
		facts.Host.Addresses = append(facts.Host.Addresses, h.AddressV6.String())
	}
	if h.TunnelAddress.IsValid() && c.plan.Inventory.Network.Datapath == inventory.DatapathKernel {
		facts.Host.Addresses = append(facts.Host.Addresses, h.TunnelEnd().String())
	}
	for _, q := range queries {
		switch {
		case q.Kind == fact.KindPodView || q.Kind == fact.KindPath || q.Kind == fact.KindNeighbor: // the network is not tested
		case machine.Has(q.Key()):
			facts.Put(q.Key(), answer(machine, c.plan.ByHost[name], q))
		default:
			facts.Put(q.Key(), Bare(q))
		}
	}
	return model.Observation{Facts: facts, HostKey: "key of " + name}
}

// answer adds the content that a probe sends if it does not find what the query expects.
func answer(machine fact.Set, steps []*model.Step, q fact.Query) any {
	found := machine.Answer(q.Key())
	file, _ := found.(fact.File)
	if q.Kind != fact.KindRoutes && q.Kind != fact.KindCondition && (!file.Exists || !q.Content || file.SHA256 == q.WantSHA256) {
		return found
	}
	for _, step := range steps {
		switch r := step.Resource.(type) {
		case resource.File:
			if r.Path == q.Name {
				file.Content, file.HasContent = []byte(r.On(machine).Content), true
				return file
			}
		case resource.Block:
			if r.Path == q.Name {
				content, _ := r.Splice("")
				file.Content, file.HasContent, file.BlockAsWanted = []byte(content), true, false
				return file
			}
		case resource.Command:
			if string(r.ID()) == q.Name && !slices.Contains(q.Args, r.Unless) { // assume that a new condition does not hold yet
				return []string(nil)
			}
		case resource.StaticRoutes:
			if q.Kind == fact.KindRoutes && r.Table.SHA256 != q.WantSHA256 {
				var routes fact.Routes
				for _, route := range r.Routes() {
					routes.Routes = append(routes.Routes, fact.HostRoute{Destination: route.Destination, Route: fact.Route{Exists: true, Via: route.Via}})
				}
				return routes
			}
		}
	}
	return found
}
