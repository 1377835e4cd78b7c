package apply

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/internal/settings"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Queries returns the queries that collect a host's facts, without duplicates. For the pseudo host
// Cluster, it returns the queries for the Kubernetes API and etcd.
func (Ordinary) Queries(p *model.Index, host string) []fact.Query {
	var queries [][]fact.Query
	for _, s := range p.ByHost[host] {
		queries = append(queries, s.Resource.Queries())
	}
	if h, ok := p.Host(host); ok {
		queries = append(queries, hostQueries(p, h)...)
	}
	asked := fact.Merge(queries...)
	if host == model.Cluster && len(asked) > 0 { // add these queries only if some step queries the cluster anyway
		asked = fact.Merge(asked, networkPolicyQueries(p), settings.ClusterQueries(p), health.ClusterQueries(p.Inventory), preflight.AdministratorQueries(p.Inventory))
	}
	if host != model.Cluster || !p.Limited || len(asked) == 0 {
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
func hostQueries(p *model.Index, h inventory.Host) [][]fact.Query {
	return [][]fact.Query{
		historyQueries(p, h), reverted.Queries(),
		preflight.NetworkQueries(p, h), preflight.RuntimeQueries(p.Inventory, h), preflight.ConditionQueries(p, h), etcd.MemberQueries(p, h),
		settings.HostQueries(p.Inventory, h),
		keys.EncryptionQueries(h), preflight.NginxQueries(p.Inventory, h), health.PodViewQueries(p.Inventory, h), health.NodeQueries(p.Inventory, h),
		etcd.BackupQueries(p.Inventory, h), endpointQueries(p, h),
	}
}

// networkPolicyQueries returns the query that lists NetworkPolicies, if kinstall manages the pod
// network and policy enforcement is off. The plan then warns that these policies have no effect.
func networkPolicyQueries(p *model.Index) []fact.Query {
	if !p.Inventory.Kubernetes() || !p.Inventory.Network.Bridged() || p.Inventory.Network.Policies {
		return nil
	}
	return []fact.Query{{Kind: fact.KindNetworkPolicies}}
}

// ElsewhereQueries returns the queries for a host that -limit excludes, or that is being removed.
func (Ordinary) ElsewhereQueries(p *model.Index, h inventory.Host) []fact.Query {
	return fact.Merge(etcd.MemberQueries(p, h), model.VersionQueries(h), settings.DataDirQueries(p.Inventory, h), keys.ElsewhereQueries(p, h), historyQueries(p, h), reverted.Queries())
}

// StoredQueries returns the queries that find out which keys encrypt the objects in etcd.
func (Ordinary) StoredQueries(p *model.Index, observed model.Observed) []fact.Query {
	return keys.StoredQueries(p, observed)
}
