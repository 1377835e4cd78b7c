package component_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// withBalancer compiles the lab inventory with the given load balancer.
func withBalancer(t *testing.T, lb inventory.LoadBalancer) *plan.Plan {
	t.Helper()
	inv := plantest.Load(t, "lab")
	lb.Timeout = time.Hour
	if inv.LoadBalancer = &lb; lb.Kind == inventory.BalancerLocal {
		inv.Cluster.Endpoint = inventory.Endpoint{Host: inv.Hosts[0].Address.String(), Port: plan.APIServerPort, Address: inv.Hosts[0].Address}
	}
	return plantest.Compile(t, inv)
}

// In a switch to node-local load balancers, the new load balancers pass their health checks first.
// Then the clients switch to them. The old load balancer is removed last.
func TestSwitchToNodeLocalBalancersOrder(t *testing.T) {
	for _, old := range []inventory.LoadBalancer{plantest.NginxOnEmei, plantest.HAProxyOnEmei} {
		before, next := withBalancer(t, old), withBalancer(t, plantest.OnEachNode)
		delta := next.Diff(plantest.Follows(before, next))
		after := map[plan.StepID][]plan.StepID{}
		for _, item := range delta.Items {
			after[item.Step.ID()] = item.Step.After
		}
		kind, _ := component.BalancerOf(before.Inventory)
		gone := plantest.Awaited(after, plan.NewStepID("emei", layout.UnitID(kind.Unit)))
		if len(gone) == 0 {
			t.Fatalf("%s is not deleted", kind.Unit)
		}
		for _, h := range next.Inventory.Nodes() {
			for _, unit := range []string{plan.KubeletUnit, layout.KubeProxyUnit, layout.LocalUnit} {
				id := plan.NewStepID(h.Name, layout.UnitID(unit))
				if !gone[id] {
					t.Errorf("%s is deleted before %s was changed", kind.Unit, id)
				}
				if unit == layout.LocalUnit || h.Has(inventory.RoleMaster) {
					continue
				}
				if waits := plantest.Awaited(after, id); !waits[plan.NewStepID(plan.Cluster, resource.ID("gate:endpoint/"+h.Name))] {
					t.Errorf("%s does not wait until the node's balancer passes its health check", id)
				}
			}
			if waits := plantest.Awaited(after, plan.NewStepID(plan.Cluster, resource.ID("gate:endpoint/"+h.Name))); !waits[plan.NewStepID(h.Name, layout.UnitID(layout.LocalUnit))] {
				t.Errorf("the balancer of %s is not started before it is looked at", h.Name)
			}
		}
	}
}

// If a new load balancer uses the same host and port as the old load balancer, the new unit is
// marked as replacing the old unit. The old load balancer then keeps listening until the new unit
// starts. With another host or port, the new unit has no such mark.
func TestBalancerReplacementOnSamePort(t *testing.T) {
	for _, c := range []struct {
		old, next inventory.LoadBalancer
		want      string
	}{
		{plantest.NginxOnEmei, plantest.HAProxyOnEmei, "emei nginx.service QUIT"},
		{plantest.HAProxyOnEmei, plantest.NginxOnEmei, "emei haproxy.service USR1"},
		{plantest.NginxOnEmei, plantest.NginxOnEmei, ""},
		{plantest.NginxOnEmei, inventory.LoadBalancer{Kind: inventory.BalancerHAProxy, Hosts: []string{"wudang"}, Port: 8443}, ""},
		{plantest.NginxOnEmei, plantest.OnEachNode, ""},
	} {
		before, next := withBalancer(t, c.old), withBalancer(t, c.next)
		var got []string
		for _, item := range next.Diff(plantest.Follows(before, next)).Items {
			unit, ok := item.Step.Resource.(resource.Unit)
			if !ok {
				continue
			}
			for _, r := range unit.Replaces {
				got = append(got, fmt.Sprintf("%s %s %s", item.Step.Host, r.Unit, r.Quit))
			}
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("from %s on %v to %s on %v: %q, want %q", c.old.Kind, c.old.Hosts, c.next.Kind, c.next.Hosts, got, c.want)
		}
	}
}

// The HAProxy package starts its own default service. kinstall stops that service only if it
// installed the package itself, for the node-local load balancer.
func TestUnusedHAProxyServiceIsStopped(t *testing.T) {
	next := withBalancer(t, plantest.OnEachNode)
	for _, c := range []struct {
		old  *plan.Plan
		want []string
	}{{withBalancer(t, plantest.NginxOnEmei), []string{layout.HaproxyUnit}}, {next, nil}} {
		observed := plantest.Follows(c.old, next)
		if c.want == nil {
			for host, o := range observed.Hosts {
				for _, s := range next.Steps {
					if p, ok := s.Resource.(resource.Package); ok && s.Host == host {
						for _, q := range p.Queries() {
							o.Facts.Put(q.Key(), fact.Package{Installed: true})
						}
					}
				}
			}
		}
		for _, item := range next.Diff(observed).Items {
			if unit, ok := item.Step.Resource.(resource.Unit); ok && unit.Name == layout.LocalUnit && !slices.Equal(unit.Idle, c.want) {
				t.Errorf("%s stops %v, want %v", item.Step.ID(), unit.Idle, c.want)
			}
		}
	}
}

// An API server that shuts down keeps listening until the load balancers have checked it twice, so
// that they stop sending it connections in time. The checks must also be rare enough that thousands
// of node-local load balancers don't overload the API servers.
func TestBalancerHealthCheckInterval(t *testing.T) {
	for _, nodes := range []int{4, 500, 501, 2000, 5000} {
		inv := &inventory.Inventory{LoadBalancer: &inventory.LoadBalancer{Kind: inventory.BalancerLocal}, Hosts: make([]inventory.Host, nodes)}
		for i := range inv.Hosts {
			inv.Hosts[i].Roles = []string{inventory.RoleWorker}
		}
		every := component.CheckInterval(inv)
		if rate := float64(nodes) / every.Seconds(); rate > 1000 {
			t.Errorf("%d nodes: %.0f questions a second", nodes, rate)
		}
		// The shutdown delay must cover the wait for the first check, which is at most one
		// interval. The extra second covers the second check (500 ms later) and a safety margin.
		if delay := component.ShutdownDelay(inv); delay < every+time.Second || delay > 10*time.Second {
			t.Errorf("%d nodes: a server that is to end serves on for %s, asked every %s", nodes, delay, every)
		}
	}
}

// If anonymous requests are disabled, the load balancer's health check can't tell whether an API
// server is ready. kinstall then drains the server by disabling it in the load balancer's
// configuration.
func TestBalancerDrainsWithoutAnonymousHealthChecks(t *testing.T) {
	inv := plantest.Load(t, "lab")
	lb := plantest.HAProxyOnEmei
	inv.LoadBalancer = &lb
	lb.Timeout = time.Hour
	for _, c := range []struct {
		anonymous string
		want      int
	}{{"", 0}, {"true", 0}, {"false", 1}, {"False", 1}, {"0", 1}} {
		want := c.want
		if c.anonymous != "" {
			inv.APIServer.Args = map[string]string{"anonymous-auth": c.anonymous}
		}
		for _, s := range plantest.Compile(t, inv).Steps {
			pod, ok := s.Resource.(resource.StaticPod)
			if !ok || pod.Name != layout.APIServerPod {
				continue
			}
			if probes := strings.Contains(pod.Manifest, "httpGet"); probes != (want == 0) {
				t.Errorf("%s: anonymous-auth is %q, probes without credentials: %v", s.ID(), c.anonymous, probes)
			}
			if len(s.Rollout.Drains) != want {
				t.Errorf("%s: %d balancers are told, want %d", s.ID(), len(s.Rollout.Drains), want)
			}
			for _, d := range s.Rollout.Drains {
				if !strings.Contains(string(d.Without), "/"+s.Host+` HTTP/1.0\r\n\r\n" disabled`) || !strings.Contains(string(d.Without), "expect status 401\n") {
					t.Errorf("%s: it is told\n%s", s.ID(), d.Without)
				}
			}
		}
	}
}

// Two load balancers move to a new port, one at a time. Before one load balancer changes, kinstall
// checks that the other is healthy. That check also tries the old port, unless the other load
// balancer has already moved.
func TestBalancersAreCheckedAtTheirCurrentPort(t *testing.T) {
	a := plantest.NewCA(t)
	at := func(kind string, port int) *plan.Plan {
		inv := plantest.Load(t, "lab")
		inv.LoadBalancer = &inventory.LoadBalancer{Kind: kind, Hosts: []string{"emei", "wudang"}, Port: port, Timeout: time.Hour}
		inv.Cluster.Endpoint.Port = port
		return plantest.CompileWith(t, inv, a)
	}
	for _, kind := range []string{inventory.BalancerNginx, inventory.BalancerHAProxy} {
		before, next := at(kind, 8443), at(kind, 9443)
		config := func(p *plan.Plan, host string) resource.File {
			b, _ := component.BalancerOf(p.Inventory)
			for _, s := range p.Steps {
				if f, ok := s.Resource.(resource.File); ok && s.Host == host && f.Path == b.Files[0].Path {
					return f
				}
			}
			t.Fatal("no configuration")
			return resource.File{}
		}
		for _, c := range []struct {
			name string
			done []string // hosts that already have the new configuration
			want map[string]int
		}{
			{"none was changed", nil, map[string]int{"emei": 8443, "wudang": 8443}},
			{"one was changed", []string{"emei"}, map[string]int{"wudang": 0}},
		} {
			observed := plantest.Installed(t, before, a)
			for _, host := range []string{"emei", "wudang"} {
				found := config(before, host)
				if slices.Contains(c.done, host) {
					plantest.Settle(t, observed.Hosts[host].Facts, config(next, host), a)
					b, _ := component.BalancerOf(next.Inventory)
					for _, s := range next.Steps {
						if s.Host == host && s.Resource.ID() == layout.UnitID(b.Unit) {
							plantest.Settle(t, observed.Hosts[host].Facts, s.Resource, a)
						}
					}
					continue
				}
				file, err := observed.Hosts[host].Facts.File(found.Path)
				if err != nil {
					t.Fatal(err)
				}
				file.Content, file.HasContent = []byte(found.Content), true
				observed.Hosts[host].Facts.Put(fact.Key{Kind: fact.KindFile, Name: found.Path}, file)
			}
			delta, got := next.Diff(observed), map[string]int{}
			for _, turn := range delta.Turns {
				for _, item := range delta.Items {
					if item.Step.ID() != turn.Step || turn.Group != model.GroupBalancers {
						continue
					}
					for _, check := range item.Step.Rollout.Before {
						got[item.Step.Host] = check.OldPort
					}
				}
			}
			if !maps.Equal(got, c.want) {
				t.Errorf("%s, %s: the other one is asked at %v, want %v", kind, c.name, got, c.want)
			}
			for _, s := range next.Steps {
				if s.Rollout != nil && slices.ContainsFunc(s.Rollout.Before, func(c resource.Gate) bool { return c.OldPort != 0 }) {
					t.Errorf("%s: the plan's own rollout was changed", s.ID())
				}
			}
		}
	}
}
