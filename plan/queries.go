package plan

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/takeover"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Queries returns the queries that collect a host's facts, without duplicates. For the pseudo host
// Cluster, it returns the queries for the Kubernetes API and etcd.
func (p *Plan) Queries(host string) []fact.Query {
	var queries [][]fact.Query
	for _, s := range p.index().ByHost[host] {
		queries = append(queries, s.Resource.Queries())
	}
	if h, ok := p.index().Host(host); ok && !p.Dismantles() {
		queries = append(queries, hostQueries(p, h)...)
	}
	asked := fact.Merge(append(queries, p.rebootQueries(host))...)
	if host == Cluster && len(asked) > 0 { // add these queries only if some step queries the cluster anyway
		asked = fact.Merge(asked, networkPolicyQueries(p), serviceCIDRQueries(p), healthQueries(p.Inventory))
	}
	if host != Cluster || !p.limited || len(asked) == 0 {
		return asked
	}
	var nodes []fact.Query // with -limit, query all Node objects to get the kubelet versions of the excluded hosts
	for _, h := range p.Inventory.Nodes() {
		nodes = append(nodes, fact.Query{Kind: fact.KindNode, Name: h.Name})
	}
	return fact.Merge(asked, nodes)
}

// hostQueries returns the queries that preflight checks and Diff need in addition to the queries of
// the host's resources.
func hostQueries(p *Plan, h inventory.Host) [][]fact.Query {
	return [][]fact.Query{
		historyQueries(p, h),
		preflight.NetworkQueries(p.index(), h), preflight.RuntimeQueries(p.Inventory, h), preflight.ConditionQueries(p.index(), h), memberQueries(p, h),
		settingQueries(p.Inventory, h),
		encryptionQueries(h), preflight.NginxQueries(p.Inventory, h), PodViewQueries(p.Inventory, h), nodeHealthQueries(p.Inventory, h),
		backupQueries(p.Inventory, h), takeover.Queries(p.Inventory, h),
	}
}

// clusterRecord returns the state file entry of a Kubernetes object or Helm release. It searches
// the state files of all control-plane nodes, including the nodes that -limit excludes.
func (p *Plan) clusterRecord(observed Observed, id resource.ID) (fact.Record, bool) {
	for _, h := range ControlPlane(p.Inventory) {
		facts, _ := observed.Learnt(h.Name)
		if record, ok := facts.Host.State.Record(string(id)); ok {
			return record, true
		}
	}
	return fact.Record{}, false
}

// AddonQueries returns the API queries that can only be built after the hosts' state files have
// been read. There is one query for each Helm release in the inventory or in a state file. There is
// also one query for each object that was removed from the inventory.
func (p *Plan) AddonQueries(observed Observed) []fact.Query {
	var queries []fact.Query
	shared, wanted := p.index().ClusterState(observed), map[resource.ID]bool{}
	for _, s := range p.index().ByHost[Cluster] {
		id := s.Resource.ID()
		wanted[id] = true
		if r, ok := s.Resource.(resource.Release); ok && (!r.Once || p.handoverStage(observed, r.Name) != resource.HandedOver) {
			record, _ := p.clusterRecord(observed, id)
			queries = append(queries, fact.Query{Kind: fact.KindRelease, Name: id.Name(), WantSHA256: record.Content})
		}
	}
	for _, item := range model.Orphans(Cluster, shared, func(id resource.ID) bool { return !p.limited && !wanted[id] }) {
		switch id := item.Step.Resource.ID(); id.Kind() {
		case resource.KindRelease:
			queries = append(queries, fact.Query{Kind: fact.KindRelease, Name: id.Name()})
		case resource.KindObject:
			queries = append(queries, fact.Query{Kind: fact.KindLiveObject, Name: id.Name()})
		}
	}
	return queries
}

// networkPolicyQueries returns the query that lists NetworkPolicies, if kinstall manages the pod
// network and policy enforcement is off. The plan then warns that these policies have no effect.
func networkPolicyQueries(p *Plan) []fact.Query {
	if !p.Inventory.Kubernetes() || !p.Inventory.Network.Bridged() || p.Inventory.Network.Policies || p.Dismantles() {
		return nil
	}
	return []fact.Query{{Kind: fact.KindNetworkPolicies}}
}
