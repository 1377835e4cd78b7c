// Package workload predicts how maintenance affects the user's Services and workloads, and chooses
// the nodes that can be out of service together.
package workload

import (
	"fmt"
	"slices"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// Maintenance describes how one node is taken out of service.
type Maintenance struct {
	Node string
	// Verb completes "while NODE …", such as "reboots".
	Verb string
	// Drain is true if the pods are evicted.
	Drain bool
	// Final is true if the node gets no pods afterwards.
	Final bool
	// Rest is the fate of the pods that are not evicted.
	Rest Fate
}

// Fate is what happens to a pod that stays on its node, such as a DaemonSet's.
type Fate int

// The fates.
const (
	KeepRunning Fate = iota
	Reprobe          // they keep running, but are not ready until their probes have passed again
	Stop
	Recreate // they are deleted and created again, before the node is uncordoned
)

// Options are the circumstances of a forecast.
type Options struct {
	WaitForJobs bool // Jobs finish before their node is taken out of service
	Accepted    Accepted
	APIOutage   bool // the API is unavailable for a part of the run
}

// Forecast simulates the batches in order. It returns the effects, the worst first, and the outages
// from which the cluster could not recover.
func Forecast(p fact.Placement, batches [][]Maintenance, o Options) ([]Effect, []model.Problem) {
	f := &forecast{cluster: newCluster(p), Options: o, now: p.Time, worst: verdicts{}, deadlocked: map[*group]bool{}}
	if o.APIOutage {
		f.loseLeases()
	}
	all := slices.Concat(batches...)
	for _, m := range all {
		if n := f.byName[m.Node]; n != nil {
			n.pending = m.Drain
		}
	}
	if len(all) > 0 {
		f.worst.addBroken(f.groups)
	}
	for _, batch := range batches {
		f.maintain(batch)
	}
	return f.worst.effects(), f.problems
}

type forecast struct {
	*cluster
	Options
	now        time.Time
	worst      verdicts
	deadlocked map[*group]bool
	problems   []model.Problem
}

// loseLeases announces the Services whose only ready pod is a leader. A leader exits if it can't renew
// its Lease, by default after 10 seconds.
func (f *forecast) loseLeases() {
	for _, g := range f.groups {
		if i := slices.IndexFunc(g.pods, func(p *pod) bool { return p.Ready && p.Leads }); i >= 0 && g.service != nil && g.ready == 1 {
			f.worst.add(g, verdict{rank: rankPossible, pod: g.pods[i], node: g.pods[i].Node,
				text: "may be down while the API is unavailable: " + readyOf(g, 1, g.pods[i]) + ", which exits if it can't renew its Lease"})
		}
	}
}

// stopped is a ready pod that a batch stops.
type stopped struct {
	*pod
	from    *node
	evicted bool
	why     obstacle
}

func (s stopped) moves() bool { return s.why.kind == noObstacle }

// loss holds the ready pods of one group that a batch stops.
type loss struct {
	before int // the group's ready pods before the batch
	pods   []stopped
}

// maintain takes the nodes of one batch out of service, and returns them to it.
func (f *forecast) maintain(batch []Maintenance) {
	var pods []*pod
	for i := range batch {
		if n := f.byName[batch[i].Node]; n != nil {
			n.out, n.pending, pods = &batch[i], false, append(pods, n.pods...)
			defer func() { n.Cordoned, n.out = n.Cordoned || n.out.Final, nil }()
		}
	}
	var groups []*group
	losses := map[*group]*loss{}
	for _, p := range pods {
		out, needy := p.node.out, p.groups()
		keepsRunning := (p.Role == fact.NodeOnly || !out.Drain || p.NotRecreated && !out.Final) && out.Rest < Stop
		switch {
		case !p.Ready, keepsRunning && (out.Rest == KeepRunning || !p.Probed):
			needy = nil
		case keepsRunning:
			needy = p.services
		}
		for _, g := range needy {
			if losses[g] == nil {
				groups, losses[g] = append(groups, g), &loss{before: g.ready}
			}
		}
		s := stopped{pod: p, from: p.node, why: obstacle{kind: oldKubelet}}
		if !keepsRunning {
			s = f.stop(p)
		}
		for _, g := range needy {
			losses[g].pods = append(losses[g].pods, s)
		}
	}
	for _, g := range groups {
		f.judge(g, *losses[g])
	}
}

// stop moves a pod if it has another node. Otherwise the pod returns to its node after the
// maintenance, unless the node stays cordoned.
func (f *forecast) stop(p *pod) stopped {
	s := stopped{pod: p, from: p.node, why: obstacle{kind: notEvicted}}
	switch out := s.from.out; {
	case p.Role == fact.Job:
		s.why.kind = podsEnd
		f.job(p)
		p.end()
	case p.Role == fact.NodeOnly:
		if s.why.kind = podsStay; out.Final {
			p.move(nil)
		}
	case p.NotRecreated:
		if s.why.kind = otherPodUnready; out.Final || out.Rest == Recreate {
			p.app.stranded = true
			p.move(nil)
		}
	case out.Drain:
		var to *node
		if to, s.why = f.find(p); to != nil || out.Final || s.from.Cordoned {
			p.move(to)
		}
		s.evicted, p.app.stranded = true, p.app.stranded || to == nil
	}
	return s
}

func (f *forecast) job(p *pod) {
	age := f.now.Sub(p.Started)
	v := verdict{rank: rankJob, left: -int(age.Minutes()), code: CodeJobInterrupted, pod: p, node: p.node.Name} // the oldest pod is the worst
	if v.text = fmt.Sprintf("is interrupted on %s, after %s", v.node, roughly(age)); f.WaitForJobs {
		v.code, v.text = CodeJobAwaited, fmt.Sprintf("must finish first on %s; it has run for %s", v.node, roughly(age))
	}
	f.worst.add(p.app, v)
}

func roughly(d time.Duration) string {
	if d >= 2*time.Hour {
		return english.Count(int(d.Hours()), "hour")
	}
	return english.Count(max(1, int(d.Minutes())), "minute")
}

// judge records what a group loses in one batch.
func (f *forecast) judge(g *group, l loss) {
	stuck := slices.DeleteFunc(slices.Clone(l.pods), stopped.moves)
	last, left := slices.Concat(stuck, l.pods)[0], l.before-len(stuck)
	on := last.from
	var shared string
	say := func(rank int, code, format string, args ...any) {
		f.worst.add(g, verdict{rank: rank, left: left, code: code, pod: last.pod, node: on.Name, shared: shared, text: fmt.Sprintf(format, args...)})
	}
	while := fmt.Sprintf("while %s %s", on.Name, on.out.Verb)
	if on.out.Final {
		while = fmt.Sprintf("after %s %s", on.Name, on.out.Verb)
	}
	if budget, n := exceededBudget(stuck); budget != nil && g.service == nil {
		say(rankBlocked, "drain-budget", "blocks the drain of %s: %d pods have no other node, and the disruption budget %s allows %d", on.Name, n, budget.Name, budget.Allowed)
		if slices.ContainsFunc(stuck, func(s stopped) bool { return s.NotRecreated }) { // the dry run of an eviction does not use up the budget
			f.problems = append(f.problems, model.Problem{Code: "drain-budget", Host: on.Name,
				Summary: fmt.Sprintf("%s would lose more pods than the disruption budget %s allows", g.name, budget.Name), Hint: "repair its first pod that is failing or pending, or relax the budget"})
		}
		return
	}
	if f.Accepted.covers(g) {
		say(rankPossible, CodeOutage, "may be down %s, which you have accepted: %s", while, readyOf(g, l.before, last.pod))
		if l.before == len(l.pods) {
			f.checkDeadlock(g, last)
		}
	}
	operated := last.evicted && last.Budget != nil && last.Budget.Managed && last.Budget.Allowed == 0
	switch replicas := english.Count(len(g.pods), "replica"); {
	case l.before > len(l.pods) || isReplacedInTime(l.pods, stuck):
		if len(stuck) > 0 {
			say(rankDegraded, "workload-degraded", "has only %d of %s %s: %s", left, replicas, while, last.why)
		}
		return
	case f.expectsReplica(g):
		say(rankWaits, "workload-awaited", "has only %d of %s ready, so %s waits for another one", l.before, replicas, on.Name)
		return
	case operated:
		say(rankRestart, CodeOutage, "may be down while an operator moves it away from %s: %s", on.Name, readyOf(g, l.before, last.pod))
	case len(stuck) == 0:
		shared = "down while their only ready pods move from " + on.Name + " to another node"
		say(rankRestart, CodeOutage, "is down while it moves from %s to another node: %s", on.Name, readyOf(g, l.before, last.pod))
	default:
		shared = fmt.Sprintf("down %s, each because %s", while, last.why)
		say(rankDown, CodeOutage, "is down %s: %s, %s", while, readyOf(g, l.before, last.pod), last.why.afterReplicas())
	}
	if operated || last.Primary {
		f.switchOver(last, while)
	} else {
		g.outages++
	}
	f.checkDeadlock(g, last)
}

// switchOver announces the effects on the other Services of a workload whose operator replaces its
// primary. CloudNativePG stops the old primary while it is still a ready endpoint, and a Service for
// the standbys loses the new primary.
func (f *forecast) switchOver(primary stopped, while string) {
	for _, p := range primary.app.pods {
		for _, g := range p.services {
			v := verdict{rank: rankLosesRequests, code: CodeSwitchover, pod: p, node: primary.from.Name, text: "stays up, but may lose requests while an operator restarts the pods of " + p.Workload}
			if g.ready == 1 && !slices.Contains(primary.services, g) {
				v.rank, v.text = rankRestart, fmt.Sprintf("may be down %s, if an operator changes the role of its pod: %s", while, readyOf(g, 1, p))
			}
			if p.Ready {
				f.worst.add(g, v)
			}
		}
	}
}

// exceededBudget returns a budget that allows fewer evictions than it has pods without another node,
// and the number of those pods. Another check reports a budget that allows nothing.
func exceededBudget(stuck []stopped) (*fact.Budget, int) {
	unavailable := map[*fact.Budget]int{}
	for _, s := range stuck {
		if s.evicted || s.NotRecreated && s.from.out.Drain {
			unavailable[s.Budget]++
		}
	}
	for _, s := range stuck {
		if b := s.Budget; b != nil && !b.Managed && b.Allowed > 0 && unavailable[b] > b.Allowed {
			return b, unavailable[b]
		}
	}
	return nil, 0
}

// isReplacedInTime reports whether one of a group's pods is ready on another node before the last one
// stops. A drain keeps any one of the pods until then, and that may be the only pod that can move.
func isReplacedInTime(all, stuck []stopped) bool {
	if moved := len(all) - len(stuck); moved != 1 || len(all) == 1 {
		return moved > 1
	}
	outlastsDrain := slices.ContainsFunc(stuck, func(s stopped) bool { return s.Role == fact.NodeOnly })
	interchangeable := !slices.ContainsFunc(stuck, func(s stopped) bool { return len(s.Volumes) > 0 }) &&
		!slices.ContainsFunc(all, func(s stopped) bool { return s.app != all[0].app })
	return outlastsDrain || interchangeable
}

// readyOf describes the ready pods of a group. For a Service, it names the workload of one of them.
func readyOf(g *group, ready int, one *pod) string {
	switch {
	case g.service != nil:
		return english.Count(ready, "endpoint") + " in " + one.Workload
	case ready == len(g.pods):
		return english.Count(ready, "replica")
	}
	return fmt.Sprintf("%d of %d replicas ready", ready, len(g.pods))
}

// expectsReplica reports whether a pod that is not ready could become ready outside the batch.
func (f *forecast) expectsReplica(g *group) bool {
	return slices.ContainsFunc(g.pods, func(p *pod) bool {
		switch {
		case p.Ready || p.Failing || p.Role == fact.Job:
			return false
		case p.node != nil && p.node.Ready:
			return p.node.out == nil
		case p.Role == fact.NodeOnly:
			return false
		}
		to, _ := f.find(p)
		return to != nil
	})
}

// checkDeadlock reports the outage of an admission webhook that rejects a request which must precede
// the end of that outage.
func (f *forecast) checkDeadlock(g *group, last stopped) {
	needsUncordon, recreates := last.evicted && !last.moves() && !last.NamesNode, last.from.out.Rest == Recreate
	var request string
	switch s := g.service; {
	case s == nil || f.deadlocked[g]:
		return
	case s.BlocksOwnPods && (last.evicted || recreates):
		request = "its own new pod"
	case s.BlocksNodes && needsUncordon:
		request = "the uncordon of the only node for its pod"
	case s.BlocksCheckPods && needsUncordon && recreates:
		request = "the new pods in kube-system that the node needs before its uncordon"
	default:
		return
	}
	f.deadlocked[g] = true
	f.problems = append(f.problems, deadlock(g, last.pod, request))
}

func deadlock(g *group, last *pod, request string) model.Problem {
	return model.Problem{Code: "webhook-deadlock", Host: model.Cluster,
		Summary: fmt.Sprintf("%s would stay down after its last pod stops, because its admission webhook then rejects %s", g.name, request),
		Hint:    fmt.Sprintf("give %s a ready replica on another node and a rolling update strategy, or set the webhook's failurePolicy to Ignore for this run", last.Workload)}
}
