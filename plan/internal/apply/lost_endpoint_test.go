package apply_test

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// Workers can't reach the API while the endpoint's host is down. Their services would fail the
// health checks after a restart, even though nothing is wrong with the change.
func TestSkipPostponesWorkersWithoutEndpoint(t *testing.T) {
	for name, c := range map[string]struct {
		balancers     int
		vip, renewNow bool
		edit          func(*plantest.Draft)
		postponed     plan.StepID // "" if the workers still reach the API
	}{
		"renewal":          {balancers: 1, renewNow: true, postponed: "worker-0/unit:kube-proxy.service"},
		"kubelet flag":     {balancers: 1, edit: func(d *plantest.Draft) { d.Args["kubelet"] = "3" }, postponed: "worker-0/unit:kubelet.service"},
		"runtime":          {balancers: 1, edit: func(d *plantest.Draft) { d.Containerd = "2.4.1" }, postponed: "worker-0/unit:containerd.service"},
		"label":            {balancers: 1, edit: func(d *plantest.Draft) { d.Labels = map[int]string{0: "north"} }, postponed: "(cluster)/node:worker-0"},
		"new worker":       {balancers: 1, edit: func(d *plantest.Draft) { d.Workers++ }, postponed: "worker-2/unit:kubelet.service"},
		"removed worker":   {balancers: 1, edit: func(d *plantest.Draft) { d.Workers-- }, postponed: "(cluster)/drain:worker-1"},
		"two, without vip": {balancers: 2, renewNow: true, postponed: "worker-0/unit:kubelet.service"},
		"two, with vip":    {balancers: 2, vip: true, renewNow: true},
		"local":            {renewNow: true},
	} {
		t.Run(name, func(t *testing.T) {
			plantest.Story(t, func(rt *rapid.T) {
				d := plantest.Draft{Masters: 3, Workers: 2, Runtime: "containerd", Network: "\"routes\" {}", Kubernetes: 2, Etcd: 7, Balancers: c.balancers, VIP: c.vip, Args: map[string]string{}}
				w := plantest.NewWorld(t, plantest.ModelCA())
				w.Install(plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA()))
				w.PowerCut("master-0")
				if c.edit != nil {
					c.edit(&d)
				}
				p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA()).SkipUnreachable()
				if c.renewNow {
					p = p.RenewNow()
				}
				delta := p.Diff(w.Observe(p))
				if c.postponed == "" && !slices.Contains(changedHosts(delta), "worker-0") {
					rt.Errorf("worker-0 does not change: %v", delta.Later)
				}
				if c.postponed != "" && !waitsForEndpoint(delta, c.postponed) {
					rt.Errorf("%s does not wait for the endpoint", c.postponed)
				}
				if found := slices.ContainsFunc(delta.Health, func(f plan.HealthFinding) bool { return f.Code == "endpoint-down" }); found != (c.postponed != "") {
					rt.Errorf("findings: %v", delta.Health)
				}
				r := plantest.NewSimRun(rt, w, delta)
				r.Execute()
				if len(r.Failed) > 0 {
					rt.Errorf("failed: %v", r.Failed)
				}
			})
		})
	}
}

// Every API server must serve a certificate for the new load balancer's address. It reloads that
// file without a restart, so no other server has to take over.
func TestSkipMovesLoadBalancer(t *testing.T) {
	plantest.Story(t, func(rt *rapid.T) {
		w := plantest.Living(t, plantest.Load(t, "lab"))
		w.PowerCut("emei")
		inv := plantest.Load(t, "lab")
		shaolin, _ := inv.Host("shaolin")
		inv.LoadBalancer.Hosts, inv.Cluster.Endpoint.Address = []string{shaolin.Name}, shaolin.Address
		p := plantest.CompileWith(t, inv, plantest.ModelCA()).SkipUnreachable()
		delta := p.Diff(w.Observe(p))
		id := plan.NewStepID("wudang", resource.Certificate{Path: plan.APIServerCertificate}.ID())
		if item, ok := plantest.ItemsOf(delta)[id]; !ok || !item.Change.Changes() {
			rt.Errorf("%s does not change", id)
		}
		r := plantest.NewSimRun(rt, w, delta)
		r.Execute()
		r.Finished()
		if len(r.Failed) > 0 {
			rt.Errorf("failed: %v", r.Failed)
		}
	})
}

// Workers keep their working endpoint if the inventory moves it to a host that is down.
func TestSkipMovesNoWorkerToLostEndpoint(t *testing.T) {
	w := plantest.Living(t, plantest.Load(t, "lab"))
	w.PowerCut("wudang")
	inv := plantest.Load(t, "lab")
	wudang, _ := inv.Host("wudang")
	inv.LoadBalancer.Hosts, inv.Cluster.Endpoint.Address = []string{wudang.Name}, wudang.Address
	p := plantest.CompileWith(t, inv, plantest.ModelCA()).SkipUnreachable()
	if slices.Contains(changedHosts(p.Diff(w.Observe(p))), "huashan") {
		t.Error("the worker changes")
	}
	for _, q := range p.Queries("huashan") {
		if q.Name == apply.EndpointQuery && !strings.HasPrefix(q.Args[0], wudang.Address.String()+"/") {
			t.Errorf("the worker tests %s, which may be the old endpoint", q.Args[0])
		}
	}
}

// The certificate is postponed if the endpoint changes for another reason than the outage. The
// skipped API server would not be valid for the new address, and clients still use the old one.
func TestSkipPostponesOtherEndpointChanges(t *testing.T) {
	d := plantest.Upgradable(36, 3)
	d.Balancers = 2
	w := plantest.Living(t, plantest.LoadDraft(t, d))
	w.PowerCut("master-2")
	for name, edit := range map[string]func(*plantest.Draft){
		"a new vip":            func(d *plantest.Draft) { d.VIP = true },
		"fewer load balancers": func(d *plantest.Draft) { d.Balancers = 1 },
	} {
		edited := d
		edit(&edited)
		p := plantest.CompileWith(t, plantest.LoadDraft(t, edited), plantest.ModelCA()).SkipUnreachable()
		id := plan.NewStepID("master-0", resource.Certificate{Path: plan.APIServerCertificate}.ID())
		if !slices.ContainsFunc(p.Diff(w.Observe(p)).Later, func(l plan.Postponed) bool { return l.Item.Step.ID() == id }) {
			t.Errorf("with %s, %s is not postponed", name, id)
		}
	}
}

// Control-plane nodes don't use the endpoint, and an unreachable worker may still connect to it.
func TestSkipNeedsNoEndpointWithoutWorkers(t *testing.T) {
	for _, workers := range []int{0, 1} {
		d := plantest.Upgradable(36, 3)
		d.Workers = workers
		w := plantest.Living(t, plantest.LoadDraft(t, d))
		w.PowerCut("master-0")
		w.PowerCut("worker-0")
		inv := plantest.LoadDraft(t, d)
		inv.DNS.Replicas = 3
		p := plantest.CompileWith(t, inv, plantest.ModelCA()).SkipUnreachable()
		if delta := p.Diff(w.Observe(p)); waitsForEndpoint(delta, model.NewStepID(plan.Cluster, component.DNSDeployment)) || len(delta.Health) > 0 {
			t.Errorf("with %d workers, postponed: %d steps; findings: %v", workers, len(delta.Later), delta.Health)
		}
	}
}

// A load balancer may still serve although kinstall can't log in to its host.
func TestSkipAsksWorkersForEndpoint(t *testing.T) {
	w := plantest.Living(t, plantest.Load(t, "lab"))
	w.PowerCut("emei")
	inv := plantest.Load(t, "lab")
	inv.DNS.Replicas = 3
	inv.KubeProxy.Mode = "nftables"
	p := plantest.CompileWith(t, inv, plantest.ModelCA()).SkipUnreachable()
	key := fact.Key{Kind: fact.KindCondition, Name: apply.EndpointQuery}
	if !slices.ContainsFunc(p.Queries("huashan"), func(q fact.Query) bool { return q.Key() == key }) {
		t.Error("the worker is not queried")
	}
	for lost, answer := range map[bool][]string{true: nil, false: {"connected"}} {
		observed := w.Observe(p)
		observed.Facts("huashan").Put(key, answer)
		delta := p.Diff(observed)
		for _, id := range []plan.StepID{"huashan/unit:kube-proxy.service", model.NewStepID(plan.Cluster, component.DNSDeployment)} {
			if waitsForEndpoint(delta, id) != lost {
				t.Errorf("with the answer %q, %s is postponed: %t", answer, id, !lost)
			}
		}
	}
}

func waitsForEndpoint(d *plan.Delta, id plan.StepID) bool {
	return slices.ContainsFunc(d.Later, func(l plan.Postponed) bool {
		return l.Item.Step.ID() == id && strings.HasPrefix(l.Reason, "waits for the API endpoint on ")
	})
}
