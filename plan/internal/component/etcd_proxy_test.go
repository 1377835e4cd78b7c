package component_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The proxy runs whenever its API server uses it, and only its addition is announced.
func TestEtcdProxyChanges(t *testing.T) {
	proxy, server := plan.NewStepID("wudang", layout.UnitID(layout.EtcdProxyUnit)), model.ServerStep("wudang")
	roles := func(host string, roles ...string) func(*inventory.Inventory) {
		return func(inv *inventory.Inventory) {
			inv.Hosts[slices.IndexFunc(inv.Hosts, func(h inventory.Host) bool { return h.Name == host })].Roles = roles
		}
	}
	usual, direct := func(*inventory.Inventory) {}, func(inv *inventory.Inventory) { inv.Etcd.Direct = true }
	for name, c := range map[string]struct {
		from, to      func(*inventory.Inventory)
		proxy, server resource.Action
	}{
		"added":            {direct, usual, resource.Create, resource.Update},
		"turned off":       {usual, direct, resource.Delete, resource.Update},
		"a new member":     {usual, roles("huashan", inventory.RoleEtcd, inventory.RoleWorker), resource.Reload, resource.Update},
		"becomes a worker": {usual, roles("wudang", inventory.RoleEtcd, inventory.RoleWorker), resource.Delete, resource.Delete},
	} {
		t.Run(name, func(t *testing.T) {
			compile := func(edit func(*inventory.Inventory)) *plan.Plan {
				inv := plantest.Load(t, "lab")
				edit(inv)
				return plantest.CompileWith(t, inv, plantest.ModelCA())
			}
			w, next := plantest.NewWorld(t, plantest.ModelCA()), compile(c.to)
			w.Install(compile(c.from))
			delta := next.Diff(w.Observe(next))
			items, after := model.ItemsByID(delta.Items), map[plan.StepID][]plan.StepID{}
			for id, item := range items {
				after[id] = item.Step.After
			}
			if p, s := items[proxy].Change.Action, items[server].Change.Action; p != c.proxy || s != c.server {
				t.Errorf("the proxy gets %s and the API server %s, want %s and %s", p, s, c.proxy, c.server)
			}
			first, second := proxy, server
			if c.proxy == resource.Delete {
				first, second = server, proxy
			}
			if !plantest.Awaited(after, second)[first] || plantest.Awaited(after, first)[second] {
				t.Errorf("%s does not follow %s", second, first)
			}
			if announced := slices.ContainsFunc(delta.Risks, func(p plan.Problem) bool { return p.Code == "etcd-proxy-added" }); announced != (c.proxy == resource.Create) {
				t.Errorf("announced: %t", announced)
			}
		})
	}
}

// A restored file does not restart the API server, so a reload would end its failover.
func TestEtcdProxyRestartsAfterDrift(t *testing.T) {
	p := plantest.CompileWith(t, plantest.Load(t, "lab"), plantest.ModelCA())
	w := plantest.NewWorld(t, plantest.ModelCA())
	w.Install(p)
	w.Write("wudang", layout.EtcdProxyConfig, []byte("edited"), resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"})
	w.Start("wudang", layout.EtcdProxyUnit, false, []string{layout.EtcdProxyConfig})
	items := model.ItemsByID(p.Diff(w.Observe(p)).Items)
	proxy := items[plan.NewStepID("wudang", layout.UnitID(layout.EtcdProxyUnit))].Change
	if server := items[model.ServerStep("wudang")].Change; proxy.Action != resource.Restart || server.Changes() {
		t.Errorf("the proxy gets %s and the API server %s, want only a restart of the proxy", proxy.Action, server.Action)
	}
	plantest.ContainsInOrder(t, fmt.Sprint(proxy.Reasons), "restart: ", "fails the API server's writes in progress")
}

// A reload keeps the process that kinstall started. An edit that was not loaded needs no restart.
func TestEtcdProxyRestartsAfterReloadedEdit(t *testing.T) {
	p := plantest.CompileWith(t, plantest.Load(t, "lab"), plantest.ModelCA())
	w := plantest.NewWorld(t, plantest.ModelCA())
	w.Install(p)
	w.Write("wudang", layout.EtcdProxyConfig, []byte("edited"), resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"})
	for want, answer := range map[resource.Action][]string{resource.NoOp: nil, resource.Restart: {"loaded"}} {
		observed := w.Observe(p)
		for _, host := range []string{"wudang", "emei"} {
			facts := observed.Hosts[host].Facts
			facts.Put(fact.Key{Kind: fact.KindCondition, Name: health.LoadedProxyQuery.Name}, answer)
		}
		items := model.ItemsByID(p.Diff(observed).Items)
		for host, want := range map[string]resource.Action{"wudang": want, "emei": resource.NoOp} {
			if got := items[plan.NewStepID(host, layout.UnitID(layout.EtcdProxyUnit))].Change.Action; got != want {
				t.Errorf("with the answer %q, the proxy of %s gets %s, want %s", answer, host, got, want)
			}
		}
	}
}

// kinstall's renew deadline would be invalid with a shorter Lease of the user's.
func TestLeaseDurationsYieldToTheUser(t *testing.T) {
	inv := plantest.Load(t, "lab")
	inv.Scheduler.Args = map[string]string{"leader-elect-lease-duration": "12s"}
	p, renew := plantest.Compile(t, inv), []string{"--leader-elect-renew-deadline=15s"}
	hasFlags(t, p, layout.ControllerPod, renew, nil)
	hasFlags(t, p, layout.SchedulerPod, []string{"--leader-elect-lease-duration=12s"}, renew)
}
