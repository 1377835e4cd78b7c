package workload

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// behind makes pods the endpoints of a Service, and returns them.
func behind(s *fact.Service, lists ...[]fact.PlacedPod) []fact.PlacedPod {
	for _, pods := range lists {
		for i := range pods {
			pods[i].Services = append(pods[i].Services, s)
		}
	}
	return slices.Concat(lists...)
}

func daemon(p *fact.PlacedPod) { p.Role = fact.NodeOnly }

func onTwoNodes(pods ...[]fact.PlacedPod) fact.Placement {
	return fact.Placement{Nodes: []fact.PlacementNode{newNode("a", ""), newNode("b", "")}, Pods: slices.Concat(pods...)}
}

func TestForecastOfServices(t *testing.T) {
	s := &fact.Service{Name: "s"}
	primary := func(p *fact.PlacedPod) { local(p); p.Budget = &fact.Budget{Managed: true} }
	const degraded = "\nw has only 1 of 2 replicas while a reboots: a pod is on a local volume"
	const pinned, moves = "! Service s is down while a reboots: 1 endpoint in w, on a local volume", "! Service s is down while it moves from a to another node: 1 endpoint in w"
	for _, c := range []struct {
		name     string
		pods     []fact.PlacedPod
		rest     Fate
		accepted Accepted
		want     string
	}{
		{name: "replicas move", pods: behind(s, replicas("w", nil, "a", "a"))},
		{name: "replicas with nodeName", pods: behind(s, replicas("w", func(p *fact.PlacedPod) { p.NamesNode = true }, "a", "a")),
			want: "! Service s is down while a reboots: 2 endpoints in w, and it sets nodeName"},
		{name: "a DaemonSet", pods: behind(s, replicas("w", daemon, "a", "b")), rest: Stop},
		{name: "the last pod of a DaemonSet", pods: behind(s, replicas("w", daemon, "a")), rest: Stop, want: "! Service s is down while a reboots: 1 endpoint in w, and its pods don't move"},
		{name: "that pod keeps running", pods: behind(s, replicas("w", daemon, "a"))},
		{name: "one replica of two", pods: append(behind(s, replicas("w", local, "a")), replicas("w", local, "b")...), want: pinned + degraded},
		{name: "two workloads", pods: behind(s, replicas("v", nil, "a"), replicas("w", nil, "b")),
			want: "v is down while it moves from a to another node: 1 replica; Service s stays up with other pods"},
		{name: "one of two Services stays up", pods: behind(&fact.Service{Name: "all"}, behind(s, replicas("w", nil, "a")), replicas("v", nil, "b")), want: moves},
		{name: "an operator's primary", pods: append(behind(s, replicas("w", primary, "a")), replicas("w", local, "b")...),
			want: "! Service s may be down while an operator moves it away from a: 1 endpoint in w" + degraded},
		{name: "a webhook", pods: behind(&fact.Service{Name: "s", Affects: []string{"pods can't be created"}, BlocksCheckPods: true}, replicas("w", local, "a")), rest: Stop,
			want: pinned + ". Meanwhile, pods can't be created"},
		{name: "a webhook for its own pods", pods: behind(&fact.Service{Name: "s", BlocksOwnPods: true}, replicas("w", nil, "a")), want: moves + "\nwebhook-deadlock"},
		{name: "a pinned webhook for nodes", pods: behind(&fact.Service{Name: "s", BlocksNodes: true}, replicas("w", local, "a")), want: pinned + "\nwebhook-deadlock"},
		{name: "a webhook for nodes that moves", pods: behind(&fact.Service{Name: "s", BlocksNodes: true}, replicas("w", nil, "a")), want: moves},
		{name: "a pinned webhook in a migration", pods: behind(&fact.Service{Name: "s", BlocksCheckPods: true}, replicas("w", local, "a")), rest: Recreate, want: pinned + "\nwebhook-deadlock"},
		{name: "an accepted outage", pods: behind(s, replicas("Deployment n/w", nil, "a", "a")), accepted: Accepted{"deployment/n/w"},
			want: "! Service s may be down while a reboots, which you have accepted: 2 endpoints in Deployment n/w"},
		{name: "an accepted deadlock", pods: behind(&fact.Service{Name: "n/s", BlocksOwnPods: true}, replicas("w", nil, "a", "a")), accepted: Accepted{"Service/n/s"},
			want: "! Service n/s may be down while a reboots, which you have accepted: 2 endpoints in w\nwebhook-deadlock"},
		{name: "an old kubelet restarts", pods: behind(s, replicas("w", func(p *fact.PlacedPod) { daemon(p); p.Probed = true }, "a")), rest: Reprobe,
			want: "! Service s is down while a reboots: 1 endpoint in w, and a kubelet older than 1.35 reports its pods as not ready when it starts"},
		{name: "a broken canary", pods: behind(s, replicas("w", nil, "a"), replicas("v", func(p *fact.PlacedPod) { p.Ready = false }, "b")),
			want: "! w is down while it moves from a to another node: 1 replica\nService s has only 1 of 2 replicas ready, so a waits for another one\nv is not ready before the run, and is not protected"},
		{name: "all instances", pods: behind(&fact.Service{Name: "r"}, behind(s, replicas("w", primary, "a")), replicas("w", local, "b")),
			want: "! Service s may be down while an operator moves it away from a: 1 endpoint in w\nService r stays up, but may lose requests while an operator restarts the pods of w" + degraded},
		{name: "a failover without a budget", pods: append(behind(s, replicas("w", func(p *fact.PlacedPod) { local(p); p.Primary = true }, "a")), behind(&fact.Service{Name: "ro"}, replicas("w", local, "b"))...),
			want: pinned + "\n! Service ro may be down while a reboots, if an operator changes the role of its pod: 1 endpoint in w" + degraded},
		{name: "the only standby", pods: append(behind(s, replicas("w", primary, "a")), behind(&fact.Service{Name: "ro"}, replicas("w", local, "b"))...),
			want: "! Service ro may be down while a reboots, if an operator changes the role of its pod: 1 endpoint in w\n" +
				"! Service s may be down while an operator moves it away from a: 1 endpoint in w" + degraded},
	} {
		got := summaries(Forecast(onTwoNodes(c.pods), [][]Maintenance{{{Node: "a", Verb: "reboots", Drain: true, Rest: c.rest}}}, Options{Accepted: c.accepted}))
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestLeadersNeedTheAPI(t *testing.T) {
	leader := func(p *fact.PlacedPod) { p.Leads = p.Node == "a" }
	p := onTwoNodes(behind(&fact.Service{Name: "one"}, replicas("v", leader, "a")), behind(&fact.Service{Name: "two"}, replicas("w", leader, "a", "b")))
	for outage, want := range map[bool]string{false: "", true: "! Service one may be down while the API is unavailable: 1 endpoint in v, which exits if it can't renew its Lease"} {
		if got := summaries(Forecast(p, nil, Options{APIOutage: outage})); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestForecastOfRestarts(t *testing.T) {
	p := onTwoNodes(
		behind(&fact.Service{Name: "surging"}, replicas("surging", nil, "a")),
		behind(&fact.Service{Name: "all"}, behind(&fact.Service{Name: "first", BlocksOwnPods: true}, replicas("db", nil, "a")), replicas("db", nil, "b")),
		replicas("recreated", nil, "a", "b"), replicas("agent", daemon, "a"))
	var got []string
	effects, problems := ForecastRestarts(fact.Restarts{Placement: p, Unavailable: map[string]int{"db": 1, "recreated": 2, "agent": 1}}, "now")
	if len(problems) != 1 {
		t.Errorf("want one deadlock: %v", problems)
	}
	for _, e := range effects {
		got = append(got, e.Subject())
	}
	if diff := cmp.Diff([]string{"Service first", "recreated"}, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestProtectionKeepsPods(t *testing.T) {
	p := onTwoNodes(
		behind(&fact.Service{Name: "shared"}, replicas("blue", nil, "a"), replicas("Deployment n/green", nil, "a", "b")),
		replicas("StatefulSet moving", nil, "a", "a", "b"), replicas("StatefulSet pinned", local, "a", "a", "b"))
	v, _ := viewOf(p, 1)
	v.Plan.AcceptedOutages = []string{"Deployment/n/green", "Deployment/n/typo"}
	effects, _ := Forecast(p, reboots([][]string{{"a"}}, true), Options{Accepted: AcceptedBy(v.Plan)})
	for subject, want := range map[string]int{"blue": 0, "Deployment n/green": 0, "Service shared": 1, "StatefulSet moving": 2, "StatefulSet pinned": 1, "created after the plan": 1} {
		if got := NewProtection(v, effects).Keep(subject); got != want {
			t.Errorf("%s keeps %d pods, want %d", subject, got, want)
		}
	}
	if risks := AcceptedBy(v.Plan).Unknown(p); len(risks) != 1 {
		t.Errorf("want a warning about one name: %v", risks)
	}
}
