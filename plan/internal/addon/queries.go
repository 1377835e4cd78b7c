package addon

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Queries returns the API queries that can only be built after the hosts' state files have
// been read. There is one query for each Helm release in the inventory or in a state file. There is
// also one query for each object that was removed from the inventory.
func Queries(p *model.Index, observed model.Observed) []fact.Query {
	var queries []fact.Query
	shared, wanted := p.ClusterState(observed), map[resource.ID]bool{}
	for _, s := range p.ByHost[model.Cluster] {
		id := s.Resource.ID()
		wanted[id] = true
		if r, ok := s.Resource.(resource.Release); ok && (!r.Once || handoverStage(p, observed, r.Name) != resource.HandedOver) {
			record, _ := p.ClusterRecord(observed, id)
			queries = append(queries, fact.Query{Kind: fact.KindRelease, Name: id.Name(), WantSHA256: record.Content})
		}
	}
	for _, item := range model.Orphans(model.Cluster, shared, func(id resource.ID) bool { return !p.Limited && !wanted[id] }) {
		switch id := item.Step.Resource.ID(); id.Kind() {
		case resource.KindRelease:
			queries = append(queries, fact.Query{Kind: fact.KindRelease, Name: id.Name()})
		case resource.KindObject:
			queries = append(queries, fact.Query{Kind: fact.KindLiveObject, Name: id.Name()})
		}
	}
	return queries
}
