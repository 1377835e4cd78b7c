package status

import (
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Queries returns the part of QueriesFor that does not depend on the inventory.
func Queries() []fact.Query {
	return []fact.Query{fact.RebootQuery(), {Kind: fact.KindUnit, Name: plan.RenewalService}, {Kind: fact.KindCondition, Name: staleRulesQuery, Script: staleRulesScript}, health.EtcdDiskQuery()}
}

// QueriesFor returns the queries that New needs from each host, in addition to those of the plan.
func QueriesFor(inv *inventory.Inventory) []fact.Query {
	return slices.Concat(Queries(), health.UpstreamQueries(inv, health.UpstreamsQuery), health.EndpointQueries(inv))
}
