package health_test

import (
	"errors"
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
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/rotate"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// healthCase is a test cluster that matches its plan. Its processes have been running for an hour.
type healthCase struct {
	planner apply.Ordinary
	plan    *plan.Plan
	o       plan.Observed
	health  fact.Health
	master  string
}

func (c *healthCase) put(host string, kind fact.Kind, name string, answer any) {
	c.o.Facts(host).Put(fact.Key{Kind: kind, Name: name}, answer)
}

func (c *healthCase) started(pod string, age time.Duration) {
	c.put(c.master, fact.KindStaticPod, pod, fact.Pod{UID: "1", PID: 7, Running: true, Age: age})
}

func (c *healthCase) ignoresPod() {
	c.health.Unclaimed = []fact.DisputedPod{{Node: c.master, Name: "shop/web"}}
	c.put(c.master, fact.KindUnit, plan.KubeletUnit, fact.Unit{ActiveState: "active", Age: time.Hour})
}

func (c *healthCase) proxyHangs(age time.Duration) {
	c.put(c.master, fact.KindCondition, health.HungDaemonsQuery, []string{layout.KubeProxyUnit})
	c.put(c.master, fact.KindUnit, layout.KubeProxyUnit, fact.Unit{ActiveState: "active", Age: age})
}

func (c *healthCase) wrongDNSService(change func(*fact.DNSService)) {
	service := fact.DNSService{Exists: true, Wrong: true, Addresses: []string{"10.96.3.4"}, APIAddress: "10.96.0.1"}
	change(&service)
	c.put(plan.Cluster, fact.KindDNSService, "", service)
	c.put(c.master, fact.KindPodView, component.CheckPods, fact.PodView{API: fact.Answers, DNS: fact.Silent})
}

func (c *healthCase) delta() *plan.Delta {
	c.put(plan.Cluster, fact.KindHealth, "", c.health)
	d := &plan.Delta{Plan: c.plan, Observed: c.o, Unreachable: plantest.Index(c.plan).Unreachable(c.o)}
	for _, step := range c.plan.Steps {
		change, problems := health.DiffDNSService(plantest.Details(d).View, step)
		d.Problems = append(d.Problems, problems...)
		if change == nil {
			change = &resource.Change{Action: resource.NoOp}
		}
		d.Items = append(d.Items, plan.Item{Step: &step, Change: change})
	}
	d.Health = health.Check(plantest.Details(d).View, d.Items, !c.planner.NoRestarts)
	return d
}

func TestHealth(t *testing.T) {
	compiled := plantest.Compile(t, plantest.Load(t, "three-masters"))
	master := compiled.Inventory.With(inventory.RoleMaster)[0].Name
	webhook := fact.BrokenWebhook{Kind: "MutatingWebhookConfiguration", Configuration: "mesh", Name: "inject.example", Resource: "pods", Namespace: "shop", Service: "mesh/injector", Cause: "no endpoints"}
	lease := []fact.StalledController{{Component: layout.SchedulerPod, Lease: true, Evidence: "its Lease was last renewed 2m0s ago"}}
	sandbox := []fact.SandboxFailure{{Node: master, Namespace: "shop", Pod: "web", Message: "no IP addresses available", Age: time.Minute}}
	rejected := []fact.RejectedPod{{Name: "coredns-1", Node: master, Message: "Unauthorized", Age: 20 * time.Second}}
	binding := []fact.RBACDefect{{Kind: "ClusterRoleBinding", Name: "system:controller:job-controller"}}
	for _, tt := range []struct {
		name             string
		setup            func(*healthCase)
		want             string // part of the findings and their hints; empty for no finding
		change           string // the only change, as "ACTION HOST/ID"
		unknown, blocked bool
	}{
		{name: "healthy", setup: func(*healthCase) {}},
		{name: "webhook", setup: func(c *healthCase) { c.health.Webhooks = []fact.BrokenWebhook{webhook} }, want: "`kubectl -n mesh describe service injector`"},
		{name: "a policy denies the test pod", setup: func(c *healthCase) { c.health.Denials = []string{"exceeded quota"} }},
		{name: "APIService", setup: func(c *healthCase) {
			c.health.APIServices = []fact.UnavailableAPIService{{Name: "v1.x.example", Service: "x/y"}}
		}, want: "APIService v1.x.example is unavailable"},
		{name: "default RBAC", setup: func(c *healthCase) { c.health.RBAC, c.health.Controllers = binding, lease },
			want: "ClusterRoleBinding system:controller:job-controller is missing", change: "restart " + string(model.ServerStep(master))},
		{name: "default RBAC during a rotation", setup: func(c *healthCase) { c.health.RBAC, c.planner = binding, rotate.New(plan.AuthorityEtcd).Ordinary }, want: "restart an API server"},
		{name: "default RBAC without autoupdate", setup: func(c *healthCase) {
			c.health.RBAC = []fact.RBACDefect{{Name: "system:kube-scheduler", Denied: "create pods/binding", Pinned: true}}
		}, want: "autoupdate=true"},
		{name: "expired Lease", setup: func(c *healthCase) { c.health.Controllers = lease },
			want: "kube-scheduler runs but does not act", change: "restart " + string(plan.NewStepID(master, layout.PodID(layout.SchedulerPod)))},
		{name: "expired Lease after a restore", setup: func(c *healthCase) { c.health.Controllers = lease; c.started(layout.SchedulerPod, 10*time.Second) }},
		{name: "expired Lease without leader election", setup: func(c *healthCase) {
			c.health.Controllers, c.plan.Inventory.Scheduler.Args = lease, map[string]string{"leader-elect": "false"}
		}},
		{name: "ignored work", setup: func(c *healthCase) {
			c.health.Controllers = []fact.StalledController{{Component: layout.ControllerPod, Evidence: "it has ignored a change"}}
		}, want: "logs -l component=kube-controller-manager"},
		{name: "sandbox", setup: func(c *healthCase) { c.health.Sandboxes = sandbox }, want: "the sandbox of pod shop/web fails"},
		{name: "sandbox before a reboot", setup: func(c *healthCase) {
			c.health.Sandboxes = sandbox
			c.put(master, fact.KindUnit, plan.KubeletUnit, fact.Unit{ActiveState: "active", Age: 5 * time.Second})
		}},
		{name: "image layers", setup: func(c *healthCase) {
			c.health.Sandboxes = sandbox
			c.put(master, fact.KindCondition, health.LayersQuery, []string{"7 /var/lib/containerd/snapshots"})
		}, want: "image layers were deleted", change: "replace " + master + "/image:" + compiled.Inventory.Runtime.SandboxImage},
		{name: "containerd hangs", setup: func(c *healthCase) {
			c.put(master, fact.KindUnit, layout.ContainerdUnit, fact.Unit{ActiveState: "active"})
			c.put(master, fact.KindCondition, health.LayersQuery, []string{"unknown"})
		}, want: "could not check the image layers", unknown: true},
		{name: "no nsenter", setup: func(c *healthCase) { c.put(master, fact.KindCondition, health.PodViewToolsQuery, []string{"nsenter"}) }, want: "has no nsenter", unknown: true},
		{name: "CoreDNS gets 401", setup: func(c *healthCase) { c.health.DNSRejected = rejected },
			want: "pod coredns-1: Unauthorized", change: "restart " + string(plan.NewStepID(plan.Cluster, component.DNSDeployment))},
		{name: "CoreDNS got 401 from the previous API server", setup: func(c *healthCase) { c.health.DNSRejected = rejected; c.started(layout.APIServerPod, 10*time.Second) }},
		{name: "CoreDNS gets 401 and no pod can be created", setup: func(c *healthCase) {
			c.health.DNSRejected, c.health.Webhooks = rejected, []fact.BrokenWebhook{webhook}
		}, want: "rollout restart deployment coredns"},
		{name: "kube-dns has another address", setup: func(c *healthCase) { c.wrongDNSService(func(*fact.DNSService) {}) },
			want: "has the address 10.96.3.4", change: "replace " + string(plan.NewStepID(plan.Cluster, health.DNSServiceID))},
		{name: "the address of kube-dns is taken", setup: func(c *healthCase) { c.wrongDNSService(func(s *fact.DNSService) { s.Holder = "shop/web" }) },
			want: "Service shop/web has taken the address"},
		{name: "the address of kube-dns is refused", setup: func(c *healthCase) {
			c.wrongDNSService(func(s *fact.DNSService) { s.Refused = "not in the valid range" })
		},
			want: "not in the valid range"},
		{name: "another service range", setup: func(c *healthCase) { c.wrongDNSService(func(s *fact.DNSService) { s.APIAddress = "10.112.0.1" }) },
			want: "set service_cidr back", unknown: true, blocked: true},
		{name: "a query is forbidden", setup: func(c *healthCase) {
			c.health.Unchecked = []fact.Unchecked{{What: "the APIServices", Why: "forbidden"}}
		},
			want: "could not check the APIServices: forbidden", unknown: true},
		{name: "logs of an unreachable host", setup: func(c *healthCase) {
			c.health.Unchecked = []fact.Unchecked{{What: "CoreDNS", Why: "timeout", Nodes: []string{master}}}
			c.o.Hosts[master] = plan.Observation{Err: errors.New("no route to host")}
		}},
		{name: "etcd times out", setup: func(c *healthCase) { c.o.Cluster.Put(fact.EtcdErrorKey, "deadline exceeded") }, want: "the cause is unknown", unknown: true},
		{name: "etcd times out on a slow disk", setup: func(c *healthCase) {
			c.o.Cluster.Put(fact.EtcdErrorKey, "deadline exceeded")
			c.put(master, fact.KindCondition, health.EtcdDiskQuery().Name, []string{"stall 1.5s", "stall 3.04s", "mean 0.002s"})
		}, want: "2 fdatasync calls took over a second, up to 3.0 s", unknown: true},
		{name: "CoreDNS has old servers", setup: func(c *healthCase) {
			c.put(master, fact.KindCondition, health.OldUpstreamsQuery, []string{"192.0.2.1"})
		},
			want: "still forwards to 192.0.2.1", change: "restart " + string(plan.NewStepID(plan.Cluster, component.DNSDeployment))},
		{name: "a kubelet ignores a pod", setup: func(c *healthCase) { c.ignoresPod() }, want: "has not picked up pod shop/web", change: "restart " + master + "/unit:kubelet.service"},
		{name: "kube-proxy hangs", setup: func(c *healthCase) { c.proxyHangs(time.Hour) }, want: "does not answer its health check", change: "restart " + master + "/unit:kube-proxy.service"},
		{name: "kube-proxy is starting", setup: func(c *healthCase) { c.proxyHangs(time.Second) }},
		{name: "a kubelet has yet to reconnect", setup: func(c *healthCase) { c.ignoresPod(); c.started(layout.APIServerPod, time.Minute) }},
		{name: "etcd rejects the certificate", setup: func(c *healthCase) { c.o.Cluster.Put(fact.EtcdErrorKey, "bad certificate") },
			want: "could not check etcd: bad certificate", unknown: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inv := *compiled.Inventory
			c := &healthCase{plan: &plan.Plan{Inventory: &inv, Steps: compiled.Steps}, o: plantest.SeenCluster(compiled), master: master}
			for _, pod := range []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod} {
				c.started(pod, time.Hour)
			}
			tt.setup(c)
			d := c.delta()
			var text string
			var repairs, changed []string
			for _, f := range d.Health {
				text += f.Summary + "\n" + f.Hint + "\n"
				if f.Repair != "" {
					repairs = append(repairs, string(plantest.ItemsOf(d)[f.Repair].Change.Action)+" "+string(f.Repair))
				}
			}
			if !strings.Contains(text, tt.want) || tt.want == "" && text != "" {
				t.Errorf("findings:\n%swant %q", text, tt.want)
			}
			for _, item := range d.Items {
				if item.Change.Changes() {
					changed = append(changed, string(item.Change.Action)+" "+string(item.Step.ID()))
				}
			}
			if got := strings.Join(changed, "\n"); got != tt.change || !cmp.Equal(changed, repairs) {
				t.Errorf("changes %q, repairs %q, want %q", got, repairs, tt.change)
			}
			if d.HealthUnknown() != tt.unknown || (len(d.Problems) > 0) != tt.blocked {
				t.Errorf("unknown: %t, problems: %v", d.HealthUnknown(), d.Problems)
			}
		})
	}
}

// A stalled kubelet may be the only sign of a reverted etcd. kube-proxy and CoreDNS then show none.
func TestStalledKubeletAfterRestartOfEtcd(t *testing.T) {
	p := plantest.Compile(t, plantest.Load(t, "lab"))
	for etcdAge, want := range map[time.Duration]resource.Action{10 * time.Minute: resource.Restart, 2 * time.Hour: resource.NoOp} {
		c := &healthCase{plan: p, o: plantest.SeenCluster(p), health: fact.Health{Unclaimed: []fact.DisputedPod{{Node: "huashan", Name: "shop/web"}}}}
		c.put("huashan", fact.KindUnit, plan.KubeletUnit, fact.Unit{ActiveState: "active", Age: time.Hour})
		for _, h := range p.Inventory.With(inventory.RoleEtcd) {
			c.put(h.Name, fact.KindUnit, layout.EtcdService, fact.Unit{ActiveState: "active", Age: etcdAge})
		}
		d := c.delta()
		if hint := d.Health[0].Hint; strings.Contains(hint, "also restarts") != (want == resource.Restart) {
			t.Errorf("etcd started %s ago: got the hint %q", etcdAge, hint)
		}
		items := plantest.ItemsOf(d)
		for _, id := range []plan.StepID{plan.NewStepID("huashan", layout.UnitID(layout.KubeProxyUnit)), plan.NewStepID(plan.Cluster, component.DNSDeployment)} {
			if got := items[id].Change.Action; got != want {
				t.Errorf("etcd started %s ago: %s: got %s, want %s", etcdAge, id, got, want)
			}
		}
	}
}

func TestDNSPerNode(t *testing.T) {
	inv := plantest.Load(t, "lab")
	inv.DNS.PerNode = true
	p := plantest.Compile(t, inv)
	unready := func(c *healthCase) {
		c.put(plan.Cluster, fact.KindPods, plan.DNSPods, []fact.ClusterPod{{Name: "a", Template: "1", Ready: true}, {Name: "b", Node: "huashan", Trouble: "crashes"}})
	}
	for name, tc := range map[string]struct {
		setup                 func(*healthCase)
		deployment, daemonSet resource.Action
	}{
		"healthy":              {func(*healthCase) {}, resource.NoOp, resource.NoOp},
		"a node's pod crashes": {unready, resource.NoOp, resource.Verify},
		"the pod's node is down": {func(c *healthCase) {
			unready(c)
			c.put(plan.Cluster, fact.KindNode, "huashan", fact.Node{Exists: true})
		}, resource.NoOp, resource.NoOp},
		"rejected credentials": {func(c *healthCase) { c.health.DNSRejected = []fact.RejectedPod{{Name: "b", Node: "huashan"}} }, resource.Restart, resource.Restart},
	} {
		c := &healthCase{plan: p, o: plantest.SeenCluster(p)}
		c.put(plan.Cluster, fact.KindNode, "huashan", fact.Node{Exists: true, Ready: true})
		tc.setup(c)
		items := plantest.ItemsOf(c.delta())
		for id, want := range map[resource.ID]resource.Action{component.DNSDeployment: tc.deployment, component.DNSDaemonSet: tc.daemonSet} {
			if got := items[plan.NewStepID(plan.Cluster, id)].Change.Action; got != want {
				t.Errorf("%s: %s: got %s, want %s", name, id, got, want)
			}
		}
	}
}
