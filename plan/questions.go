package plan

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Queries returns what must be known of a host (or of Cluster), merged.
func (p *Plan) Queries(host string) []fact.Query {
	var queries [][]fact.Query
	for _, s := range p.look().steps[host] {
		queries = append(queries, s.Resource.Queries())
	}
	if h, ok := p.look().host(host); ok && !p.Dismantles() {
		queries = append(queries, hostQueries(p, h)...)
	}
	asked := fact.Merge(queries...)
	if host == Cluster && len(asked) > 0 { // else nobody needs the API
		asked = fact.Merge(asked, networkPolicyQueries(p), serviceCIDRQueries(p), healthQueries(p.Inventory))
	}
	if host != Cluster || !p.limited || len(asked) == 0 {
		return asked
	}
	var nodes []fact.Query // for their kubelets' versions
	for _, h := range p.Inventory.Nodes() {
		nodes = append(nodes, fact.Query{Kind: fact.KindNode, Name: h.Name})
	}
	return fact.Merge(asked, nodes)
}

// hostQueries ask what no resource of a host does: what the preflight checks and the plan's
// own decisions are made by.
func hostQueries(p *Plan, h inventory.Host) [][]fact.Query {
	return [][]fact.Query{
		historyQueries(p, h),
		networkQueries(p.look(), h), runtimeQueries(p.Inventory, h), conditionQueries(p.look(), h), memberQueries(p, h),
		settingQueries(p.Inventory, h),
		encryptionQueries(h), nginxQueries(p.Inventory, h), PodViewQueries(p.Inventory, h), nodeHealthQueries(p.Inventory, h),
		backupQueries(p.Inventory, h),
	}
}
