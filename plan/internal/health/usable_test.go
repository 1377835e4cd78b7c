package health_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestFailuresThatBreakPods(t *testing.T) {
	p := plantest.Compile(t, plantest.Load(t, "three-masters"))
	nodes := p.Inventory.Nodes()
	first, second := nodes[0].Name, nodes[1].Name
	view := func(v fact.PodView) func(plan.Observed) {
		return func(o plan.Observed) {
			o.Hosts[first].Facts.Put(fact.Key{Kind: fact.KindPodView, Name: component.CheckPods}, v)
		}
	}
	node := func(n fact.Node) func(plan.Observed) {
		return func(o plan.Observed) { o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: first}, n) }
	}
	pod := func(change func(*fact.ClusterPod)) func(plan.Observed) {
		return func(o plan.Observed) {
			pods, _ := o.Cluster.Pods(component.CheckPods)
			for i := range pods {
				if pods[i].Node == first {
					change(&pods[i])
				}
			}
		}
	}
	dns := func(pods ...fact.ClusterPod) func(plan.Observed) {
		return func(o plan.Observed) { o.Cluster.Put(fact.Key{Kind: fact.KindPods, Name: plan.DNSPods}, pods) }
	}
	all := func(changes ...func(plan.Observed)) func(plan.Observed) {
		return func(o plan.Observed) {
			for _, change := range changes {
				change(o)
			}
		}
	}
	apiAge := func(age time.Duration) func(plan.Observed) {
		return func(o plan.Observed) {
			o.Facts(p.Inventory.With(inventory.RoleMaster)[0].Name).Put(fact.Key{Kind: fact.KindStaticPod, Name: layout.APIServerPod}, fact.Pod{Running: true, Age: age})
		}
	}
	noEndpoints := view(fact.PodView{API: fact.Refuses, DNS: fact.Refuses, Evidence: []string{"no-endpoints"}})
	external := func(inv *inventory.Inventory) { inv.Network.Kind = inventory.NetworkExternal }
	own := func(inv *inventory.Inventory) { external(inv); inv.KubeProxy.Mode = component.ProxyNone }
	ipvs := func(inv *inventory.Inventory) { inv.KubeProxy.Mode = component.ProxyIPVS }
	noAPI := "node " + first + ": pods there can't reach the API at its service address"
	for _, tt := range []struct {
		name      string
		inventory func(*inventory.Inventory)
		found     func(plan.Observed)
		want      string // "" if no failure is expected
		hint      string // part of the hint
	}{
		{name: "healthy", found: func(plan.Observed) {}},
		{name: "no API answers", found: func(o plan.Observed) { o.Cluster = fact.NewSet(fact.Host{}) }},
		{name: "another network's configuration", found: pod(func(p *fact.ClusterPod) {
			p.Address, p.Trouble = "", `plugin type="calico" failed (add): failed to find plugin "calico" in path [/opt/cni/bin]`
		}), want: "node " + first + `: pods don't start there: plugin type="calico" failed (add): failed to find plugin "calico" in path [/opt/cni/bin]`, hint: "/etc/cni/net.d"},
		{name: "no pod", found: pod(func(p *fact.ClusterPod) { p.Node = "" }), want: "node " + first + ": no pod starts there: kube-system/network-check has no pod on this node"},
		{name: "pressure", found: node(fact.Node{Exists: true, Ready: true, Pressure: []string{"DiskPressure: kubelet has disk pressure"}}),
			want: "node " + first + ": DiskPressure: kubelet has disk pressure", hint: "df"},
		{name: "not ready", found: node(fact.Node{Exists: true, Message: "x"}), want: "node " + first + ": NotReady: x"},
		{name: "not ready without a network", inventory: external, found: all(node(fact.Node{Exists: true, Message: "x"}), dns())},
		{name: "pods of another node", found: view(fact.PodView{API: fact.Answers, DNS: fact.Silent, Peers: map[string]fact.Reply{"10.244.0.2": fact.Silent, "10.244.0.77": fact.Silent}}),
			want: "node " + first + ": pods there can't reach pods on " + second, hint: "docs/guides/networks.md"},
		{name: "pods of a node that is down", found: func(o plan.Observed) {
			view(fact.PodView{API: fact.Answers, DNS: fact.Answers, Peers: map[string]fact.Reply{"10.244.0.2": fact.Silent}})(o)
			o.Hosts[second] = plan.Observation{Err: errors.New("no route to host")}
		}},
		{name: "an endpoint of a node that just went down", found: func(o plan.Observed) {
			view(fact.PodView{API: fact.Answers, Host: fact.Silent, DNS: fact.Answers})(o)
			o.Hosts[second] = plan.Observation{Err: errors.New("no route to host")}
		}, want: "node " + first + ": processes on the host can't reach the API at its service address, although its pods can", hint: "check again in a minute. If the failure remains: a host without a default route"},
		{name: "who refuses is reached", found: view(fact.PodView{API: fact.Answers, DNS: fact.Answers, Peers: map[string]fact.Reply{"10.244.0.2": fact.Refuses}})},
		{name: "the API", found: view(fact.PodView{API: fact.Silent, DNS: fact.Silent}), want: noAPI, hint: "the cause is unknown"},
		{name: "no Service rules", found: view(fact.PodView{API: fact.Silent, Host: fact.Silent, DNS: fact.Silent, Evidence: []string{"no-rules"}}), want: noAPI, hint: "`systemctl restart kube-proxy`"},
		{name: "a firewall rejects Services", found: view(fact.PodView{API: fact.Refuses, Host: fact.Silent, Evidence: []string{"counted -j REJECT"}}),
			want: noAPI, hint: "by `-j REJECT`"},
		{name: "no endpoints, and the API's age is unknown", found: noEndpoints},
		{name: "no endpoints after a restart of the API", found: all(noEndpoints, apiAge(time.Minute))},
		{name: "no endpoints", found: all(noEndpoints, apiAge(time.Hour)), want: noAPI, hint: "has no endpoints"},
		{name: "the pod network refuses after a restart of the API", inventory: external, found: all(view(fact.PodView{API: fact.Refuses}), apiAge(time.Minute)), want: noAPI},
		{name: "the pod network refuses", inventory: own, found: all(view(fact.PodView{API: fact.Refuses}), apiAge(time.Hour)), want: noAPI, hint: "the cause is unknown"},
		{name: "ipvs refuses after a restart of the API", inventory: ipvs, found: view(fact.PodView{API: fact.Refuses})},
		{name: "ipvs, and a firewall rejects Services", inventory: ipvs, found: view(fact.PodView{API: fact.Refuses, Host: fact.Refuses, Evidence: []string{"no-rules", "counted -j REJECT"}}),
			want: noAPI, hint: "by `-j REJECT`"},
		{name: "a firewall rejects DNS", found: view(fact.PodView{API: fact.Answers, DNS: fact.Refuses}), want: "node " + first + ": pods there get no answer from cluster DNS"},
		{name: "a firewall drops large packets", found: view(fact.PodView{Peers: map[string]fact.Reply{"10.244.0.2": fact.OnlySmall}, Evidence: []string{"counted length > 1400 drop"}}),
			want: "node " + first + ": pods there can't send full-size packets to pods on " + second, hint: "by `length > 1400 drop`"},
		{name: "no service addresses yet", inventory: own, found: func(o plan.Observed) {
			for _, h := range nodes {
				o.Hosts[h.Name].Facts.Put(fact.Key{Kind: fact.KindPodView, Name: component.CheckPods}, fact.PodView{API: fact.Silent, DNS: fact.Silent})
			}
			dns()(o)
		}},
		{name: "service addresses of the user's own", inventory: own, found: view(fact.PodView{API: fact.Silent}), want: noAPI},
		{name: "no default route", found: view(fact.PodView{API: fact.Answers, Host: fact.Silent, DNS: fact.Answers}),
			want: "node " + first + ": processes on the host can't reach the API at its service address, although its pods can", hint: "`ip route add 10.96.0.0/12 dev INTERFACE`"},
		{name: "cluster DNS is down", found: view(fact.PodView{API: fact.Answers, DNS: fact.Silent}), want: "node " + first + ": pods there get no answer from cluster DNS"},
		{name: "CoreDNS forwards to itself", found: all(view(fact.PodView{API: fact.Answers, DNS: fact.Refuses}),
			dns(fact.ClusterPod{Name: "a"}, fact.ClusterPod{Name: "b", Trouble: "crashes: [FATAL] plugin/loop: Loop (127.0.0.1:4 -> :53) detected for zone \".\""})),
			want: "cluster DNS: none of its pods is ready: crashes: [FATAL] plugin/loop: Loop (127.0.0.1:4 -> :53) detected for zone \".\"", hint: "upstreams"},
		{name: "a failed rollout of CoreDNS", found: dns(fact.ClusterPod{Name: "a", Template: "new", Trouble: "crashes"}, fact.ClusterPod{Name: "b", Template: "old", Ready: true}),
			want: "cluster DNS: only its old pods are ready: a: crashes"},
		{name: "one ready CoreDNS pod is enough", found: dns(fact.ClusterPod{Name: "a", Trouble: "x"}, fact.ClusterPod{Name: "b", Ready: true})},
		{name: "a host that was not asked", found: all(node(fact.Node{Exists: true}), func(o plan.Observed) { delete(o.Hosts, first) })},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inv := *p.Inventory
			if tt.inventory != nil {
				tt.inventory(&inv)
			}
			p := &plan.Plan{Inventory: &inv, Steps: p.Steps, Addresses: p.Addresses}
			o := plantest.SeenCluster(p)
			tt.found(o)
			if tt.name == "no API answers" {
				o.Cluster = fact.NewSet(fact.Host{})
			}
			var texts, hints []string
			for _, u := range p.Unusable(o) {
				texts, hints = append(texts, u.String()), append(hints, u.Hint)
			}
			if diff := cmp.Diff(tt.want, strings.Join(texts, "\n")); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if !strings.Contains(strings.Join(hints, "\n"), tt.hint) {
				t.Errorf("hints: %q", hints)
			}
		})
	}
}

// A failure that keeps pods from working is reported as drift. The apply changes nothing for it,
// because no file would fix it. The apply only waits until the failure is gone.
func TestFailuresThatBreakPodsAreDrift(t *testing.T) {
	p := plantest.Compile(t, plantest.Load(t, "three-masters"))
	name := p.Inventory.Nodes()[0].Name
	o := plantest.SeenCluster(p)
	o.Cluster.Put(fact.Key{Kind: fact.KindPods, Name: plan.DNSPods}, []fact.ClusterPod{})
	pods, _ := o.Cluster.Pods(component.CheckPods)
	pods[0].Address = ""
	d := &plan.Delta{Plan: p, Observed: o}
	for i := range p.Steps {
		if p.Steps[i].Host == plan.Cluster {
			d.Items = append(d.Items, plan.Item{Step: &p.Steps[i], Change: &resource.Change{Action: resource.NoOp}})
		}
	}
	health.Check(plantest.Details(d).View, d.Items, true)
	apply.ActivateGates(d.Items, func(resource.ID) bool { return false })
	runtime := plan.NewStepID(name, layout.UnitID("containerd.service"))
	if gate := plantest.ItemsOf(d)[plan.NewStepID(plan.Cluster, resource.NewID(resource.KindGate, string(resource.CheckUsable)))]; !slices.Contains(gate.Step.After, runtime) {
		t.Errorf("the gate does not wait for %s", runtime)
	}
	var got []string
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			got = append(got, string(item.Change.Action)+" "+string(item.Step.Resource.ID()))
		}
	}
	want := []string{"check node:" + name, "check object:apps/v1/Deployment/kube-system/coredns", "wait gate:usable"}
	if diff := cmp.Diff(want, got, cmp.Transformer("sorted", func(all []string) map[string]bool {
		set := map[string]bool{}
		for _, s := range all {
			if !strings.HasPrefix(s, "wait gate:node") {
				set[s] = true
			}
		}
		return set
	})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
