package workload

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

const zoneLabel = corev1.LabelTopologyZone

// newNode returns a Ready node with 10 CPUs.
func newNode(name, zone string) fact.PlacementNode {
	return fact.PlacementNode{Name: name, Ready: true, Labels: map[string]string{corev1.LabelHostname: name, zoneLabel: zone}, Allocatable: fact.Amounts{"cpu": 10000, "pods": 110000}}
}

// replicas returns a ready pod with one CPU for each node. The edit function may be nil.
func replicas(workload string, edit func(*fact.PlacedPod), nodes ...string) (pods []fact.PlacedPod) {
	for _, node := range nodes {
		p := fact.PlacedPod{Workload: workload, Node: node, Ready: true, Requests: fact.Amounts{"cpu": 1000, "pods": 1000}}
		if edit != nil {
			edit(&p)
		}
		pods = append(pods, p)
	}
	return pods
}

func selectorOf(key, value string) *corev1.NodeSelector {
	return &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{value}}}}}}
}

func local(p *fact.PlacedPod) {
	p.Volumes = []*corev1.NodeSelector{selectorOf(corev1.LabelHostname, p.Node)}
}

func reboots(batches [][]string, drain bool) (all [][]Maintenance) {
	for _, names := range batches {
		var batch []Maintenance
		for _, name := range names {
			batch = append(batch, Maintenance{Node: name, Verb: "reboots", Drain: drain, Rest: Stop})
		}
		all = append(all, batch)
	}
	return all
}

// summaries returns the lines of a plan. "!" marks an outage.
func summaries(effects []Effect, problems []model.Problem) string {
	var lines []string
	for _, e := range Distinct(effects) {
		lines = append(lines, map[bool]string{true: "! "}[e.Outage]+e.Summary)
	}
	for _, p := range problems {
		lines = append(lines, p.Code)
	}
	return strings.Join(lines, "\n")
}

func TestForecast(t *testing.T) {
	now := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	cpus := func(n int64) func(*fact.PlacedPod) { return func(p *fact.PlacedPod) { p.Requests["cpu"] = n * 1000 } }
	unready := func(p *fact.PlacedPod) { local(p); p.Ready = false }
	crashing := func(p *fact.PlacedPod) { p.Ready, p.Failing = false, true }
	budget := &fact.Budget{Name: "w", Allowed: 1}
	for _, c := range []struct {
		name    string
		pods    []fact.PlacedPod
		edit    func(b *fact.PlacementNode)
		batches [][]Maintenance // by default, a is drained and reboots
		want    string          // "!" marks an outage
	}{
		{name: "replicas move", pods: replicas("w", nil, "a", "a")},
		{name: "another node's pod", pods: replicas("w", local, "b")},
		{name: "already down", pods: replicas("w", unready, "a"), want: "w is not ready before the run, and is not protected"},
		{name: "all replicas are starting", pods: replicas("w", unready, "a", "b")},
		{name: "a crash loop", pods: replicas("w", crashing, "a", "b"), want: "w is failing before the run, and is not protected"},
		{name: "a static pod has restarted", pods: replicas("Pod kube-system/kube-scheduler-a", func(p *fact.PlacedPod) { daemon(p); crashing(p) }, "a")},
		{name: "the other replica crashes", pods: append(replicas("w", nil, "a"), replicas("w", crashing, "b")...), want: "! w is down while it moves from a to another node: 1 of 2 replicas ready"},
		{name: "an earlier pod of a StatefulSet fails", pods: append(replicas("w", crashing, "b"), replicas("w", func(p *fact.PlacedPod) { p.NotRecreated = true }, "a", "b")...),
			want: "w has only 1 of 3 replicas while a reboots: its StatefulSet recreates no working pod while another one is not ready"},
		{name: "the later pods exceed their budget", pods: append(replicas("w", crashing, "b"), replicas("w", func(p *fact.PlacedPod) { p.NotRecreated, p.Budget = true, budget }, "a", "a", "b")...),
			want: "w blocks the drain of a: 2 pods have no other node, and the disruption budget w allows 1\ndrain-budget"},
		{name: "only the first node's pods move twice", pods: append(replicas("v", nil, "a"), replicas("w", nil, "b")...), batches: reboots([][]string{{"a"}, {"b"}}, true),
			want: "! v is down while it moves from a to another node: 1 replica; down again when the new node is drained\n! w is down while it moves from b to another node: 1 replica"},
		{name: "a DaemonSet", pods: replicas("w", func(p *fact.PlacedPod) { p.Role = fact.NodeOnly }, "a")},
		{name: "one replica", pods: replicas("w", nil, "a"), want: "! w is down while it moves from a to another node: 1 replica"},
		{name: "a local volume", pods: replicas("w", local, "a"), want: "! w is down while a reboots: 1 replica, on a local volume"},
		{name: "a zonal volume", pods: replicas("w", func(p *fact.PlacedPod) { p.Volumes = []*corev1.NodeSelector{selectorOf(zoneLabel, "north")} }, "a", "a")},
		{name: "local volumes", pods: replicas("w", local, "a", "b"), want: "w has only 1 of 2 replicas while a reboots: a pod is on a local volume"},
		{name: "the other replica is starting", pods: append(replicas("w", local, "a"), replicas("w", unready, "b")...), want: "w has only 1 of 2 replicas ready, so a waits for another one"},
		{name: "the other replica's node is down", pods: append(replicas("w", local, "a"), replicas("w", unready, "b")...), edit: func(b *fact.PlacementNode) { b.Ready = false },
			want: "! w is down while a reboots: 1 of 2 replicas ready, on a local volume"},
		{name: "capacity", pods: append(replicas("w", cpus(8), "a"), replicas("x", cpus(5), "b")...),
			want: "! w is down while a reboots: 1 replica, and no other node has capacity: a pod needs 8 CPUs, and at most 5 are free"},
		{name: "a taint", pods: replicas("w", nil, "a", "a"), edit: func(b *fact.PlacementNode) {
			b.Taints = []corev1.Taint{{Key: "k", Effect: corev1.TaintEffectNoSchedule}}
		},
			want: "! w is down while a reboots: 2 replicas, and it does not tolerate the taints of the other nodes"},
		{name: "a tolerated taint", pods: replicas("w", func(p *fact.PlacedPod) { p.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}} }, "a", "a"),
			edit: func(b *fact.PlacementNode) {
				b.Taints = []corev1.Taint{{Key: "k", Effect: corev1.TaintEffectNoSchedule}}
			}},
		{name: "node affinity", pods: replicas("w", func(p *fact.PlacedPod) { p.NodeAffinity = selectorOf(corev1.LabelHostname, "a") }, "a"),
			want: "! w is down while a reboots: 1 replica, and no other node matches its node selector or affinity"},
		{name: "anti-affinity", pods: replicas("w", func(p *fact.PlacedPod) { p.Apart = []string{corev1.LabelHostname} }, "a", "b"),
			want: "w has only 1 of 2 replicas while a reboots: its anti-affinity allows no other node"},
		{name: "a budget", pods: replicas("w", func(p *fact.PlacedPod) { local(p); p.Budget = budget }, "a", "a", "b"),
			want: "w blocks the drain of a: 2 pods have no other node, and the disruption budget w allows 1"},
		{name: "a Job", pods: replicas("j", func(p *fact.PlacedPod) { p.Role, p.Started = fact.Job, now.Add(-31*time.Hour) }, "a"), want: "j is interrupted on a, after 31 hours"},
		{name: "no drain", pods: replicas("w", nil, "a", "a"), batches: reboots([][]string{{"a"}}, false), want: "! w is down while a reboots: 2 replicas, and its pods are not evicted"},
		{name: "a removal leaves one node", pods: replicas("w", nil, "a", "b"), batches: append([][]Maintenance{{{Node: "a", Verb: "is removed", Drain: true, Final: true}}}, reboots([][]string{{"b"}}, true)...),
			want: "! w is down while b reboots: 2 replicas, and no other node is in service"},
		{name: "the worst batch", pods: replicas("w", local, "a", "b", "b"), batches: reboots([][]string{{"a"}, {"b"}}, true), want: "w has only 1 of 3 replicas while b reboots: a pod is on a local volume"},
		{name: "the worst first", pods: append(replicas("v", nil, "a"), replicas("w", local, "a")...),
			want: "! w is down while a reboots: 1 replica, on a local volume\n! v is down while it moves from a to another node: 1 replica"},
	} {
		p := fact.Placement{Time: now, Nodes: []fact.PlacementNode{newNode("a", "north"), newNode("b", "north")}, Pods: c.pods}
		if c.edit != nil {
			c.edit(&p.Nodes[1])
		}
		if c.batches == nil {
			c.batches = reboots([][]string{{"a"}}, true)
		}
		if diff := cmp.Diff(c.want, summaries(Forecast(p, c.batches, Options{}))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

// viewOf returns a view with one worker for each node, and the workers' names.
func viewOf(p fact.Placement, size int) (model.View, []string) {
	inv := &inventory.Inventory{Rollout: inventory.Rollout{Workers: inventory.Batch{Hosts: size}, FailureDomain: zoneLabel}}
	observed := model.Observed{Cluster: fact.NewSet(fact.Host{})}
	observed.Cluster.Put(fact.Key{Kind: fact.KindPlacement}, p)
	var names []string
	for _, n := range p.Nodes {
		inv.Hosts, names = append(inv.Hosts, inventory.Host{Name: n.Name, Roles: []string{inventory.RoleWorker}}), append(names, n.Name)
		observed.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: n.Name}, fact.Node{Labels: n.Labels})
	}
	return model.View{Plan: model.NewIndex(inv, nil, nil, model.Scope{}, model.Inputs{}), Observed: observed}, names
}

func TestBatches(t *testing.T) {
	budget := &fact.Budget{Allowed: 1}
	for _, c := range []struct {
		name, zones string
		pods        []fact.PlacedPod
		pool        string
		want        string
	}{
		{name: "by size", zones: "nnnnnn", want: "[[a] [b c d] [e f]]"},
		{name: "by zone", zones: "nsnsns", want: "[[a] [c e] [b d f]]"},
		{name: "all replicas", zones: "nnnnnn", pods: replicas("w", nil, "b", "c"), want: "[[a] [b d e] [c f]]"},
		{name: "a replica remains", zones: "nnnnnn", pods: replicas("w", nil, "b", "c", "f"), want: "[[a] [b c d] [e f]]"},
		{name: "a budget", zones: "nnnnnn", pods: replicas("w", func(p *fact.PlacedPod) { local(p); p.Budget = budget }, "a", "b", "c"), want: "[[a] [b d e] [c f]]"},
		{name: "a budget of pods that stay", zones: "nnnnnn", pods: replicas("w", func(p *fact.PlacedPod) { p.NotRecreated, p.Budget = true, budget }, "a", "b", "c"), want: "[[a] [b d e] [c f]]"},
		{name: "a majority", zones: "nnnnnn", pods: replicas("StatefulSet w", nil, "a", "b", "c"), want: "[[a] [b d e] [c f]]"},
		{name: "a minority", zones: "nnnnnn", pods: replicas("StatefulSet w", nil, "a", "b", "c", "d", "e"), want: "[[a] [b c f] [d e]]"},
		{name: "all endpoints", zones: "nnnnnn", pods: behind(&fact.Service{Name: "s"}, replicas("v", daemon, "b"), replicas("w", nil, "c")), want: "[[a] [b d e] [c f]]"},
		{name: "a webhook", zones: "nnnnnn", pods: behind(&fact.Service{Name: "s", Affects: []string{"pods"}}, replicas("w", nil, "c")), want: "[[a] [b d e] [c] [f]]"},
		{name: "a pool", zones: "nnnnnn", pool: "bc", want: "[[a] [b] [c] [d e f]]"},
	} {
		p := fact.Placement{Pods: c.pods}
		for i, zone := range c.zones {
			p.Nodes = append(p.Nodes, newNode(string(rune('a'+i)), string(zone)))
		}
		v, names := viewOf(p, 3)
		for _, name := range c.pool {
			v.Plan.Inventory.Hosts[name-'a'].Batch = inventory.PoolBatch{Pool: "storage", Size: inventory.Batch{Percent: 50}}
		}
		if got := fmt.Sprint(Batches(v, names, 0)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// BenchmarkAnalysis plans the reboot of a nearly full cluster with 30 pods and 6 Services for each
// node. The time and the memory for each node should be the same for all sizes.
func BenchmarkAnalysis(b *testing.B) {
	for _, size := range []int{125, 250, 500} {
		var p fact.Placement
		for i := range size {
			n := newNode(fmt.Sprint("n", i), fmt.Sprint(i%3))
			n.Allocatable["cpu"] = 32000
			p.Nodes = append(p.Nodes, n)
		}
		edits := []func(*fact.PlacedPod){nil, local, func(p *fact.PlacedPod) { p.Apart = []string{corev1.LabelHostname} }}
		for i := range 10 * size {
			p.Pods = append(p.Pods, replicas(fmt.Sprint("w", i), edits[i%3], fmt.Sprint("n", i%size), fmt.Sprint("n", (i+7)%size), fmt.Sprint("n", (i+31)%size))...)
		}
		for i := range 6 * size { // some Services have the pods of two workloads
			behind(&fact.Service{Name: fmt.Sprint("s", i)}, p.Pods[5*i:5*i+5])
		}
		v, names := viewOf(p, size/10)
		b.Run(fmt.Sprint(size, " nodes"), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Forecast(p, reboots(Batches(v, names, 0), true), Options{})
			}
		})
	}
}

func TestPodsPreferFinishedNodes(t *testing.T) {
	p := fact.Placement{Nodes: []fact.PlacementNode{newNode("c", ""), newNode("b", ""), newNode("a", "")}, Pods: replicas("w", nil, "b")}
	if got := summaries(Forecast(p, reboots([][]string{{"a"}, {"b"}, {"c"}}, true), Options{})); got != "! w is down while it moves from b to another node: 1 replica" {
		t.Error(got)
	}
}

func TestSlowPods(t *testing.T) {
	p := fact.Placement{Pods: replicas("w", func(p *fact.PlacedPod) { p.Grace = time.Hour }, "a")}
	drain := func(node string, timeout time.Duration) string {
		return fmt.Sprint(SlowPods(p, []Maintenance{{Node: node, Drain: true}}, timeout))
	}
	if got := drain("a", time.Minute); !strings.Contains(got, "drain_timeout is 1m0s, but the pods of w") {
		t.Error(got)
	}
	if got := drain("b", time.Minute) + drain("a", time.Hour); got != "[][]" {
		t.Errorf("a false alarm: %s", got)
	}
}

func TestUnannouncedWaitsForAPodWithoutAnAddress(t *testing.T) {
	p := fact.Placement{Nodes: []fact.PlacementNode{newNode("a", ""), newNode("b", "")},
		Pods: replicas("w", func(p *fact.PlacedPod) { p.Services = []*fact.Service{{Name: "s"}} }, "a")}
	if got := (Protection{}).Unannounced(p, "a", nil, true, nil); len(got) != 1 || got[0].Service != "s" {
		t.Errorf("with one pod: %+v", got)
	}
	p.Pods = append(p.Pods, replicas("w", func(p *fact.PlacedPod) { p.Ready = false }, "b")...)
	if got := (Protection{}).Unannounced(p, "a", nil, true, nil); len(got) > 0 {
		t.Errorf("with a starting pod: %+v", got)
	}
}

func TestUnannouncedNamesANewService(t *testing.T) {
	p := fact.Placement{Nodes: []fact.PlacementNode{newNode("a", ""), newNode("b", "")},
		Pods: replicas("w", func(p *fact.PlacedPod) { p.Services = []*fact.Service{{Name: "s"}} }, "a")}
	announced := Protection{effects: map[string]Effect{"w": {Outage: true}}}
	if got := announced.Unannounced(p, "a", nil, true, nil); len(got) != 1 || got[0].Service != "s" {
		t.Errorf("got %+v", got)
	}
}

func TestUnannouncedWaitsForAnotherWorkloadOfAService(t *testing.T) {
	shared := &fact.Service{Name: "s"}
	p := fact.Placement{Nodes: []fact.PlacementNode{newNode("a", ""), newNode("b", "")}, Pods: behind(shared, replicas("green", nil, "a"), replicas("blue", nil, "a"))}
	planned := Protection{groups: newCluster(p).groups, effects: map[string]Effect{"green": {Code: CodeStaysUp}, "blue": {Code: CodeStaysUp}}}
	p.Pods[1] = replicas("blue", func(p *fact.PlacedPod) { p.Ready = false }, "b")[0] // it was evicted, and has no address yet
	for _, gone := range []bool{false, true} {
		if got := planned.Unannounced(p, "a", nil, true, func(string) bool { return gone }); (len(got) > 0) != gone {
			t.Errorf("blue is gone: %t; got %+v", gone, got)
		}
	}
}
