package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Queries returns the queries that collect a host's facts, without duplicates. For the pseudo host
// Cluster, it returns the queries for the Kubernetes API and etcd.
func (p *Plan) Queries(host string) []fact.Query {
	queries := p.planner().Queries(p.index(), host)
	if h, ok := p.index().Host(host); ok {
		if more := p.commandQueries(h); len(more) > 0 {
			return fact.Merge(queries, more)
		}
	}
	return queries
}

// QueriesWithoutWaits is Queries without those that would wait for a failed host.
func (p *Plan) QueriesWithoutWaits(host string, own fact.Vitals, skipPodNetwork bool) []fact.Query {
	return health.WithoutWaits(p.Queries(host), own, skipPodNetwork)
}

// ElsewhereQueries returns the queries for a host that -limit excludes. kinstall does not change
// such a host, but needs its facts to check etcd's member list and the component versions. The
// answers are stored in Observed.Elsewhere.
func (p *Plan) ElsewhereQueries(host string) []fact.Query {
	h, _ := p.Inventory.Host(host)
	return p.planner().ElsewhereQueries(p.index(), h)
}

// ElsewhereAsked returns the hosts that kinstall queries although -limit excludes them. These are
// the excluded etcd members and control-plane nodes, in inventory order.
func (p *Plan) ElsewhereAsked() []string {
	return slices.DeleteFunc(p.Elsewhere(""), func(name string) bool {
		h, _ := p.Inventory.Host(name)
		return !h.Has(inventory.RoleEtcd) && !h.Has(inventory.RoleMaster)
	})
}

// DepartureQueries returns the cluster queries that removing these hosts requires.
func (p *Plan) DepartureQueries(leaving []Departure) []fact.Query {
	var queries []fact.Query
	for _, l := range leaving {
		queries = append(queries, resource.Drain{Node: l.Name}.Queries()...)
	}
	return queries
}

// AddonQueries returns the API queries that can only be built after the hosts' state files have
// been read: those for Helm releases, and for objects that were removed from the inventory.
func (p *Plan) AddonQueries(observed Observed) []fact.Query {
	return addon.Queries(p.index(), observed)
}

// StoredQueries returns the queries that find out which keys encrypt the objects in etcd.
func (p *Plan) StoredQueries(observed Observed) []fact.Query {
	return p.planner().StoredQueries(p.index(), observed)
}

// LaterQueries returns the cluster queries that only a minor upgrade or the maintenance of nodes
// needs. Call it after the hosts and the cluster were observed.
func (p *Plan) LaterQueries(o Observed) []fact.Query {
	return p.planner().LaterQueries(model.View{Plan: p.index(), Observed: o, Leaving: p.Departures(o)})
}

// SourceTests returns the tests of the network between new hosts. Call it after they were observed.
func (p *Plan) SourceTests(o Observed) []SourceTest { return preflight.SourceTests(p.index(), o) }

// HistoryQueries returns the query that reads the snapshot counters from etcd. It returns nil if no
// host has a counter to compare them with.
func HistoryQueries(inv *inventory.Inventory, observed Observed) []fact.Query {
	return etcd.HistoryQueries(inv, observed)
}

// PKIQueries returns the queries that Plan.CheckPKI and Plan.CheckRecovery need from a host.
func PKIQueries() []fact.Query { return append(keys.PKIQueries(), reverted.Queries()...) }

// DNSServiceQueries returns the query about Service kube-dns, if kinstall manages it.
func DNSServiceQueries(inv *inventory.Inventory) []fact.Query { return health.DNSServiceQueries(inv) }

// PodViewQueries returns the queries that test connectivity from a pod on a host. The parameter
// peers lists addresses of pods on other hosts.
func PodViewQueries(inv *inventory.Inventory, host inventory.Host, peers ...string) []fact.Query {
	return health.PodViewQueries(inv, host, peers...)
}
