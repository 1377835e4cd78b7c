package workload

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Batches groups workers that can be out of service together. The first worker is alone, and each
// failure domain is finished before the next one starts. limit is the largest batch, or 0.
//
// A batch has one failure domain and one batch size. Unless one node does, it never holds all ready
// pods of a workload or Service, or so many of a StatefulSet that no majority is left. It does not
// exceed a budget with pods that can't move. A node that has all endpoints of an admission webhook is
// alone, because the pods of other nodes may not be replaced while that webhook is down.
func Batches(v model.View, workers []string, limit int) [][]string {
	if len(workers) == 0 {
		return nil
	}
	inv := v.Plan.Inventory
	members := map[string]int{"": len(inv.Hosts) - len(inv.With(inventory.RoleMaster))}
	for i := range inv.Hosts {
		if pool := inv.Hosts[i].Batch.Pool; pool != "" {
			members[pool]++
		}
	}
	placement, _ := v.Observed.Cluster.Placement() // empty if no pod stops
	c := newCluster(placement)
	var domains []string
	var batches []*batch
	open := map[[2]string][]*batch{}
	for i, name := range workers {
		h, _ := v.Plan.Host(name)
		found, _ := v.Observed.Cluster.Node(name)
		domain := cmp.Or(found.Labels[inv.Rollout.FailureDomain], h.Labels[inv.Rollout.FailureDomain])
		if !slices.Contains(domains, domain) {
			domains = append(domains, domain)
		}
		key, own := [2]string{domain, h.Batch.Pool}, loadOf(c.byName[name])
		at := slices.IndexFunc(open[key], func(b *batch) bool { return !own.alone && b.tolerates(own) })
		if at < 0 {
			at = len(open[key])
			b := &batch{domain: slices.Index(domains, domain), load: loadOf(nil)}
			batches, open[key] = append(batches, b), append(open[key], b)
		}
		b := open[key][at]
		b.add(name, own)
		if size := cmp.Or(h.Batch.Size, inv.Rollout.Workers).Of(members[h.Batch.Pool]); i == 0 || own.alone || len(b.hosts) >= min(size, cmp.Or(limit, size)) {
			open[key] = slices.Delete(open[key], at, at+1)
		}
	}
	slices.SortStableFunc(batches, func(a, b *batch) int { return cmp.Compare(a.domain, b.domain) })
	var names [][]string
	for _, b := range batches {
		names = append(names, b.hosts)
	}
	return names
}

type batch struct {
	load
	domain int
	hosts  []string
}

// load describes the replicas on some nodes.
type load struct {
	ready  map[*group]int       // has an entry for each group with a pod, also if none is ready
	pinned map[*fact.Budget]int // the pods that may be unable to move
	alone  bool
}

func loadOf(n *node) load {
	l := load{ready: map[*group]int{}, pinned: map[*fact.Budget]int{}}
	if n == nil {
		return l
	}
	for _, p := range n.pods {
		for _, g := range p.groups() {
			l.ready[g] += 0
			if p.Ready {
				l.ready[g]++
				l.alone = l.alone || g.extendsAPI() && l.ready[g] == g.ready
			}
		}
		if p.Role == fact.Replica && p.Budget != nil && (len(p.Volumes) > 0 || p.NotRecreated) {
			l.pinned[p.Budget]++
		}
	}
	return l
}

func (b *batch) tolerates(more load) bool {
	for g, n := range more.ready {
		have, shared := b.ready[g]
		if left := g.ready - have - n; shared && g.ready > 0 && (left == 0 || g.hasQuorum() && 2*left <= len(g.pods)) {
			return false
		}
	}
	for budget, n := range more.pinned {
		if have := b.pinned[budget]; have > 0 && have+n > budget.Allowed {
			return false
		}
	}
	return true
}

func (b *batch) add(host string, more load) {
	b.hosts = append(b.hosts, host)
	for g, n := range more.ready {
		b.ready[g] += n
	}
	for budget, n := range more.pinned {
		b.pinned[budget] += n
	}
}
