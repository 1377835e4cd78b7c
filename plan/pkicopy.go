package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// PKIPlan returns a plan without steps, which is only good for calling Plan.CheckPKI. It is for
// commands that must check the pki directory against the cluster but don't call Compile. The
// parameter cas may be nil.
func PKIPlan(inv *inventory.Inventory, cas Authorities) *Plan {
	p := &Plan{Inventory: inv, pki: component.NewPKICopy(inv, cas)}
	if p.pki == nil {
		p.pki = &resource.PKICopy{}
	}
	return p
}

// PKIQueries returns the queries that Plan.CheckPKI needs from a control-plane node.
func PKIQueries() []fact.Query {
	queries := resource.PKICopy{}.Queries()
	for _, name := range AuthorityNames() {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: trustFiles[name], Content: true})
	}
	return queries
}

// elsewherePKIQueries returns PKIQueries for a control-plane node that -limit excludes, and nil for
// any other host.
func (p *Plan) elsewherePKIQueries(h inventory.Host) []fact.Query {
	if p.pki == nil || !slices.ContainsFunc(ControlPlane(p.Inventory), func(other *inventory.Host) bool { return other.Name == h.Name }) {
		return nil
	}
	return PKIQueries()
}
