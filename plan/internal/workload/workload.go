// Package workload predicts how the maintenance of nodes affects the user's applications, and
// chooses the nodes that can be out of service together.
package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Maintenance describes how one node is taken out of service.
type Maintenance struct {
	Node string
	// Verb completes "while NODE …", such as "reboots".
	Verb string
	// Drain is true if the pods are evicted. Otherwise they stop where they are.
	Drain bool
	// Final is true if the node gets no pods afterwards.
	Final bool
}

// Effect is the worst effect of a plan on one workload.
type Effect struct {
	Code     string `json:"code"`
	Workload string `json:"workload"` // such as "Deployment shop/web"
	Node     string `json:"node"`     // the first node whose maintenance has this effect
	Summary  string `json:"summary"`  // a sentence that begins with the workload
	// Outage is true if the workload has no ready replica for a time. The run stops the last ready
	// replica only of such a workload.
	Outage bool `json:"outage,omitempty"`
	// Stranded is true if a pod of the workload has no other node.
	Stranded bool `json:"-"`
}

type rankedEffect struct {
	Effect
	rank int
}

// The ranks of effects, the worst first.
const (
	rankDown = iota
	rankRestart
	rankBlocked
	rankWaits
	rankJob
	rankDegraded
)

// CodeOutage is the code of an outage, both as an Effect and as a destructive change.
const CodeOutage = "workload-outage"

// Forecast simulates the batches in order, and returns the effects, the worst first. If waitForJobs
// is true, Jobs finish before their node is taken out of service.
func Forecast(p fact.Placement, batches [][]Maintenance, waitForJobs bool) []Effect {
	f := &forecast{cluster: newCluster(p), now: p.Time, waitForJobs: waitForJobs, worst: map[*app]*rankedEffect{}}
	for _, batch := range batches {
		f.maintain(batch)
	}
	var effects []Effect
	for _, a := range slices.SortedFunc(maps.Keys(f.worst), func(a, b *app) int {
		return cmp.Or(cmp.Compare(f.worst[a].rank, f.worst[b].rank), strings.Compare(a.name, b.name))
	}) {
		e := f.worst[a].Effect
		e.Stranded = a.stranded
		effects = append(effects, e)
	}
	return effects
}

type forecast struct {
	*cluster
	now         time.Time
	waitForJobs bool
	worst       map[*app]*rankedEffect
}

func (f *forecast) add(a *app, rank int, code string, on *node, format string, args ...any) {
	if known := f.worst[a]; known == nil || rank < known.rank {
		f.worst[a] = &rankedEffect{Effect{Code: code, Workload: a.name, Node: on.Name, Summary: a.name + " " + fmt.Sprintf(format, args...), Outage: rank <= rankRestart}, rank}
	}
}

// maintain takes the nodes of one batch out of service, and returns them to it.
func (f *forecast) maintain(batch []Maintenance) {
	var apps []*app
	affected := map[*app][]*pod{}
	for i := range batch {
		n := f.byName[batch[i].Node]
		if n == nil {
			continue
		}
		n.out = &batch[i]
		defer func() { n.Cordoned, n.out = n.Cordoned || n.out.Final, nil }()
		for _, p := range n.pods {
			if affected[p.app] == nil {
				apps = append(apps, p.app)
			}
			affected[p.app] = append(affected[p.app], p)
		}
	}
	for _, a := range apps {
		switch pods := affected[a]; pods[0].Role {
		case fact.Job:
			f.job(a, pods)
		case fact.Replica:
			f.service(a, pods)
		}
	}
}

func (f *forecast) job(a *app, pods []*pod) {
	oldest := slices.MinFunc(pods, func(a, b *pod) int { return a.Started.Compare(b.Started) })
	on, age := oldest.node, roughly(f.now.Sub(oldest.Started))
	if f.waitForJobs {
		f.add(a, rankJob, "job-awaited", on, "must finish first on %s; it has run for %s", on.Name, age)
	} else {
		f.add(a, rankJob, "job-interrupted", on, "is interrupted on %s, after %s", on.Name, age)
	}
}

func roughly(d time.Duration) string {
	if d >= 2*time.Hour {
		return english.Count(int(d.Hours()), "hour")
	}
	return english.Count(max(1, int(d.Minutes())), "minute")
}

// eviction is the result of evicting the pods that one workload has in a batch.
type eviction struct {
	ready, moved int   // the ready pods, and those of them that have another node
	from         *node // the node of a ready pod; that of a pod without another node is preferred
	why          string
	pinned       bool // a volume keeps a ready pod on its node
	unavailable  map[*fact.Budget]int
}

// evict moves the pods that have another node. The others return to their node after its
// maintenance, unless it stays cordoned.
func (f *forecast) evict(pods []*pod) eviction {
	e := eviction{unavailable: map[*fact.Budget]int{}}
	for _, p := range pods {
		from, why := p.node, "and its pods are not evicted"
		var to *node
		if from.out.Drain {
			to, why = f.find(p)
		}
		if p.Ready {
			e.ready++
			switch {
			case to != nil:
				e.moved++
				e.from = cmp.Or(e.from, from)
			case e.why == "":
				e.from, e.why = from, why
				fallthrough
			default:
				e.pinned = e.pinned || len(p.Volumes) > 0
				if from.out.Drain {
					e.unavailable[p.Budget]++
				}
			}
		}
		if to != nil || from.out.Drain && (from.out.Final || from.Cordoned) {
			p.move(to)
		}
		p.app.stranded = p.app.stranded || to == nil && from.out.Drain
	}
	return e
}

func (f *forecast) service(a *app, pods []*pod) {
	before := a.ready
	e := f.evict(pods)
	if e.ready == 0 {
		return
	}
	on, left := e.from, before-e.ready+e.moved
	while := fmt.Sprintf("while %s %s", on.Name, on.out.Verb)
	if on.out.Final {
		while = fmt.Sprintf("after %s %s", on.Name, on.out.Verb)
	}
	for budget, n := range e.unavailable {
		if budget != nil && budget.Allowed > 0 && n > budget.Allowed { // another check reports a budget that allows nothing
			f.add(a, rankBlocked, "drain-budget", on, "blocks the drain of %s: %d pods have no other node, and the disruption budget %s allows %d", on.Name, n, budget.Name, budget.Allowed)
			return
		}
	}
	// A drain keeps any one of the ready pods until another is ready. That may be the only one that can move.
	replaced := e.ready > 1 && (e.moved > 1 || e.moved == 1 && !e.pinned)
	switch replicas := english.Count(len(a.pods), "replica"); {
	case before > e.ready || replaced:
		if left < before {
			f.add(a, rankDegraded, "workload-degraded", on, "has only %d of %s %s: %s", left, replicas, while, strings.Replace(strings.TrimPrefix(e.why, "and "), onLocalVolume, "a pod is "+onLocalVolume, 1))
		}
	case f.expectsReplica(a):
		f.add(a, rankWaits, "workload-awaited", on, "has only %d of %s ready, so %s waits for another one", before, replicas, on.Name)
	case e.why == "":
		f.add(a, rankRestart, CodeOutage, on, "is down while it moves from %s to another node: %s", on.Name, readyOf(before, len(a.pods)))
	default:
		f.add(a, rankDown, CodeOutage, on, "is down %s: %s, %s", while, readyOf(before, len(a.pods)), e.why)
	}
}

func readyOf(ready, all int) string {
	if ready == all {
		return english.Count(all, "replica")
	}
	return fmt.Sprintf("%d of %d replicas ready", ready, all)
}

// expectsReplica reports whether a pod that is not ready could become ready outside the batch.
func (f *forecast) expectsReplica(a *app) bool {
	return slices.ContainsFunc(a.pods, func(p *pod) bool {
		if p.Ready {
			return false
		}
		if p.node != nil && p.node.Ready {
			return p.node.out == nil
		}
		to, _ := f.find(p)
		return to != nil
	})
}

// Outages returns the destructive change that names all workloads with an outage.
func Outages(effects []Effect) []model.DestructiveChange {
	var names []string
	for _, e := range effects {
		if e.Outage {
			names = append(names, e.Workload)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []model.DestructiveChange{{Code: CodeOutage, Impact: inventory.ImpactDisruption, Summary: english.Agree(len(names), "workload has", "workloads have") + " an outage: " + model.FirstNames(names),
		Hint: "to avoid an outage, add a replica that runs on another node"}}
}
