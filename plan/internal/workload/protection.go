package workload

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/spelling"
)

// Accepted lists the workloads and Services whose outage the user accepts, as KIND/NAMESPACE/NAME.
type Accepted []string

// AcceptedBy returns the names in a plan's inventory and on its command line.
func AcceptedBy(p *model.Index) Accepted {
	return slices.Concat(p.Inventory.Rollout.AcceptedOutages(), p.AcceptedOutages)
}

// Has reports whether the list has a subject, such as "Deployment shop/web". A Service includes its ports.
func (a Accepted) Has(subject string) bool {
	subject, _, _ = strings.Cut(subject, ":")
	return slices.ContainsFunc(a, func(name string) bool { return strings.EqualFold(strings.Replace(name, "/", " ", 1), subject) })
}

// covers reports whether the list has a group, or has the workload or all Services of each of its pods.
func (a Accepted) covers(g *group) bool {
	return a.Has(g.name) || !slices.ContainsFunc(g.pods, func(p *pod) bool {
		return !a.Has(p.Workload) && (len(p.services) == 0 || slices.ContainsFunc(p.services, func(s *group) bool { return !a.Has(s.name) }))
	})
}

// Unknown warns about the names that match no pod.
func (a Accepted) Unknown(placement fact.Placement) (risks []model.Problem) {
	if len(a) == 0 {
		return nil
	}
	subjects := slices.Sorted(maps.Keys(newCluster(placement).groups))
	for i, name := range a {
		if slices.ContainsFunc(subjects, a[i:i+1].Has) {
			continue
		}
		summary := "no pod belongs to " + name + ", so accepting its outage has no effect"
		if nearest := spelling.Nearest(strings.Replace(name, "/", " ", 1), subjects); nearest != "" {
			summary += "; did you mean " + strings.Replace(nearest, " ", "/", 1) + "?"
		}
		risks = append(risks, model.Problem{Code: "accepted-outage-unknown", Host: model.Cluster, Summary: summary, Hint: "check the name"})
	}
	return risks
}

// Protection holds the limits that a run must keep, so that it causes only the effects of its plan.
// A subject is the name of a workload or Service, as in Effect.Subject.
type Protection struct {
	// Leases names the leader election Leases of the controllers that react to an eviction.
	Leases []string
	// Proxies has the metrics URL of each node's kube-proxy, if the run may restart all of them. It does
	// that after a restart of the only API server, instead of waiting for Reconnection.
	Proxies map[string]string
	// Pending lists the nodes that get resource.PendingTaint.
	Pending []string

	accepted Accepted
	effects  map[string]Effect
	groups   map[string]*group // as the plan has observed them
}

// PlacementOf returns the pods that a plan has observed. It is empty if no pod stops.
func PlacementOf(v model.View) fact.Placement {
	if restarts, err := v.Observed.Cluster.Restarts(); err == nil {
		return restarts.Placement
	}
	placement, _ := v.Observed.Cluster.Placement()
	return placement
}

// NewProtection returns the limits of a plan with these effects.
func NewProtection(v model.View, effects []Effect) Protection {
	p := Protection{accepted: AcceptedBy(v.Plan), effects: map[string]Effect{}, groups: newCluster(PlacementOf(v)).groups}
	for _, e := range effects {
		if !p.effects[e.Subject()].Outage { // a plan can have several forecasts
			p.effects[e.Subject()] = e
		}
	}
	return p
}

// MayStop reports whether the run may stop the last ready pod of a subject.
func (p Protection) MayStop(subject string) bool {
	e := p.effects[subject]
	return e.Outage || e.Code == CodeStaysUp || p.Ignores(subject)
}

// Ignores reports whether a subject may stay down, or was down before the run.
func (p Protection) Ignores(subject string) bool {
	g := p.groups[subject]
	return p.Accepts(subject) || g != nil && g.isBroken()
}

// WasFailing reports whether the plan has named a subject as failing. Its outages mean nothing.
func (p Protection) WasFailing(subject string) bool {
	g := p.groups[subject]
	return g != nil && g.isFailing()
}

// WasReady reports whether the plan saw a ready pod of a subject.
func (p Protection) WasReady(subject string) bool {
	g := p.groups[subject]
	return g != nil && g.ready > 0
}

// Unannounced repeats the forecast for one node of a batch, and returns the outages that the plan lacks.
// The node's pods are evicted if drain is true, and stop otherwise. isGone reports whether a workload was
// deleted or scaled to zero.
func (p Protection) Unannounced(now fact.Placement, node string, batch []string, drain bool, isGone func(workload string) bool) []Effect {
	now.Nodes, now.Pods = slices.Clone(now.Nodes), slices.Clone(now.Pods)
	for i, n := range now.Nodes {
		if slices.Contains(batch, n.Name) { // it is about to return
			now.Nodes[i].Ready, now.Nodes[i].Taints = true, slices.DeleteFunc(slices.Clone(n.Taints), func(t corev1.Taint) bool {
				return t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable
			})
		}
	}
	for i := range now.Pods {
		now.Pods[i].Failing = false // a new pod may fail only until its database or registry has moved
	}
	m := Maintenance{Node: node, Verb: "is out of service", Drain: drain}
	if !drain {
		m.Rest = Stop
	}
	effects, _ := Forecast(now, [][]Maintenance{{m}}, Options{Accepted: p.accepted})
	effects = slices.DeleteFunc(effects, func(e Effect) bool { return !e.Outage && e.Code != CodeStaysUp })
	// A new pod is no endpoint until it has an address, so a Service is down only if all its workloads are.
	down := map[string]bool{}
	for _, e := range effects {
		down[e.Subject()] = true
	}
	return Distinct(slices.DeleteFunc(effects, func(e Effect) bool {
		g, mayReturn := p.groups[e.Subject()], func(one *pod) bool { return one.Ready && !down[one.Workload] && !isGone(one.Workload) }
		return !down[e.Workload] || p.MayStop(e.Subject()) || g != nil && slices.ContainsFunc(g.pods, mayReturn)
	}))
}

// Accepts reports whether the user accepts the outage of a subject, or all its pods end by themselves.
func (p Protection) Accepts(subject string) bool {
	g := p.groups[subject]
	return p.accepted.Has(subject) || g != nil && (p.accepted.covers(g) || !slices.ContainsFunc(g.pods, func(p *pod) bool { return p.Role != fact.Job }))
}

// Keep returns how many pods of a subject a drain must leave ready. The batches alone can't protect
// a StatefulSet whose pods move, because the scheduler may put them on the nodes of one later batch.
func (p Protection) Keep(subject string) int {
	if p.MayStop(subject) {
		return 0
	}
	if g := p.groups[subject]; g != nil && g.hasQuorum() && !p.effects[subject].Stranded {
		return max(1, min(len(g.pods)/2+1, g.ready-1))
	}
	return 1
}

// ExtendsAPI reports whether API requests fail while a Service is down.
func (p Protection) ExtendsAPI(subject string) bool {
	g := p.groups[subject]
	return g != nil && g.extendsAPI()
}

// MustReturn reports whether the run waits for the end of a subject's outage.
func (p Protection) MustReturn(subject string) bool {
	return !p.effects[subject].Lasting && !p.Ignores(subject)
}
