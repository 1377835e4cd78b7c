package apply_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestDestructiveChanges(t *testing.T) {
	a := plantest.NewCA(t)
	keys := plantest.CAsWithKeys{CA: a, Keys: map[string]resource.EncryptionKeyFile{"one": {Fingerprint: "1", Length: 32}, "two": {Fingerprint: "2", Length: 32}}}
	type edit = func(*inventory.Inventory)
	unchanged := func(*inventory.Inventory) {}
	single := func(inv *inventory.Inventory) { inv.Hosts = plantest.Without(inv, "shaolin", "wudang").Hosts }
	verbose := func(inv *inventory.Inventory) { inv.APIServer.Args = map[string]string{"v": "4"} }
	etcdFlag := func(inv *inventory.Inventory) { inv.Etcd.Args = map[string]string{"snapshot-count": "5000"} }
	encrypt := func(key string, resources ...string) edit {
		return func(inv *inventory.Inventory) {
			inv.AtRest = &inventory.AtRest{Provider: inventory.ProviderSecretbox, Resources: resources, Key: key}
		}
	}
	// The function `change` builds the delta for an inventory edit on a running cluster. The
	// installed inventory is the lab inventory modified by `base`. The new inventory is also
	// modified by `next`. The functions in `adjust` modify the observed state.
	change := func(base, next edit, adjust ...func(plan.Observed)) func() *plan.Delta {
		return func() *plan.Delta {
			old, p := plantest.LabWith(t, keys, base), plantest.LabWith(t, keys, base, next)
			observed := plantest.EncryptedBy(t, keys, old, p, fact.Stored{})
			for _, f := range adjust {
				f(observed)
			}
			return p.Diff(observed)
		}
	}
	remembers := func(record fact.Record, ids ...string) func(plan.Observed) {
		return func(o plan.Observed) {
			for _, id := range ids {
				o.Hosts["emei"].Facts.Host.State.Resources[id] = &record
			}
		}
	}
	scratchPod := func(o plan.Observed) {
		o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "huashan"}, fact.Node{Exists: true, Ready: true, Pods: []fact.NodePod{
			{Namespace: "shop", Name: "cache", EmptyDir: true}, {Namespace: "shop", Name: "web"}}})
	}
	state := func(state string) edit { return func(inv *inventory.Inventory) { inv.Hosts[3].State = state } }
	item := func(host string, r resource.Resource, c resource.Change) func() *plan.Delta {
		return func() *plan.Delta {
			d := change(unchanged, unchanged)()
			d.Items = append(d.Items, plan.Item{Step: &plan.Step{Host: host, Resource: r}, Change: &c})
			return d
		}
	}
	update := resource.Change{Action: resource.Update}
	balancer := resource.Change{Action: resource.Restart}

	for name, test := range map[string]struct {
		delta func() *plan.Delta
		want  []string // "IMPACT: part of the summary"
	}{
		"no edit": {change(unchanged, unchanged), nil},
		"first installation": {func() *plan.Delta {
			p := plantest.LabWith(t, a, single)
			observed := plan.Observed{Hosts: map[string]plan.Observation{}}
			for _, h := range p.Inventory.Hosts {
				observed.Hosts[h.Name] = plantest.Bare(p, h)
			}
			return p.Diff(observed)
		}, nil},
		"one of three API servers restarts": {change(unchanged, verbose), nil},
		"the only API server restarts":      {change(single, verbose), []string{"api-outage: the only running API server, on emei, restarts"}},
		"the endpoint's API server restarts": {change(func(inv *inventory.Inventory) {
			inv.LoadBalancer, inv.Cluster.Endpoint = nil, inventory.Endpoint{Host: "10.88.0.11", Address: inv.Hosts[0].Address, Port: plan.APIServerPort}
		}, verbose), []string{"api-outage: on shaolin restarts: cluster.endpoint points to it"}},
		"one of three etcd members restarts": {change(unchanged, etcdFlag), nil},
		"the only etcd member restarts":      {change(single, etcdFlag), []string{"api-outage: the only etcd member, on emei"}},
		"the only load balancer reloads":     {change(unchanged, func(inv *inventory.Inventory) { inv.LoadBalancer.Timeout *= 2 }), nil},
		"the only load balancer restarts": {func() *plan.Delta {
			d := change(unchanged, unchanged)()
			plantest.ItemsOf(d)[plan.NewStepID("emei", layout.UnitID(layout.NginxUnit))].Change = &balancer
			return d
		}, []string{"api-outage: the load balancer on emei restarts"}},
		"the only load balancer is replaced": {change(unchanged, func(inv *inventory.Inventory) { inv.LoadBalancer.Kind = inventory.BalancerHAProxy }), []string{"api-outage: the load balancer on emei is replaced"}},
		"encryption is turned on":            {change(unchanged, encrypt("one", "secrets")), nil},
		"the encryption key changes":         {change(encrypt("one", "secrets"), encrypt("two", "secrets")), nil},
		"encryption is turned off":           {change(encrypt("one", "secrets"), func(inv *inventory.Inventory) { inv.AtRest = nil }), []string{"decryption: all secrets are"}},
		"encryption is narrowed":             {change(encrypt("one", "configmaps", "secrets"), encrypt("one", "secrets")), []string{"decryption: all configmaps are"}},
		"a node is cordoned":                 {change(unchanged, state(inventory.StateCordoned), scratchPod), nil},
		"a node is drained":                  {change(unchanged, state(inventory.StateDrained), scratchPod), []string{"data-loss: draining huashan deletes the emptyDir volumes of shop/cache"}},
		"a host loses the etcd role":         {change(unchanged, func(inv *inventory.Inventory) { inv.Hosts[0].Roles = []string{inventory.RoleMaster} }), []string{"host-removal: etcd members are removed: shaolin"}},
		"a host loses the control-plane role": {change(unchanged, func(inv *inventory.Inventory) { inv.Hosts[0].Roles = []string{inventory.RoleEtcd} }),
			[]string{"host-removal: no longer runs pods on shaolin", "host-removal: the control plane is removed from shaolin"}},
		"a host is removed": {func() *plan.Delta {
			p := plantest.Compile(t, plantest.Without(plantest.Load(t, "lab"), "huashan"))
			observed := plantest.Departed(plantest.Compile(t, plantest.Load(t, "lab")), p)
			scratchPod(observed)
			return p.Diff(observed)
		}, []string{"data-loss: shop/cache", "host-removal: hosts are removed from the cluster: huashan"}},
		"a host is reset": {func() *plan.Delta { return plantest.ResetOf(t, plantest.Load(t, "lab"), "", nil, "huashan") }, []string{"data-loss: snapshots on huashan", "host-removal: huashan"}},
		"the cluster is reset": {func() *plan.Delta {
			observed := plantest.Installed(t, plantest.LabWith(t, a), a)
			for _, o := range observed.Hosts {
				plantest.Noted(o.Facts, "")
			}
			return plan.Dismantle(plantest.Load(t, "lab"), resource.Reset{}).Diff(observed)
		}, []string{"data-loss: the whole cluster", "host-removal: shaolin, wudang, emei, huashan"}},
		"a restore": {func() *plan.Delta {
			p := plantest.LabWith(t, a)
			return p.Restore(plantest.Backup).Diff(plantest.Becomes(t, a, p, p))
		}, []string{"data-loss: written after the snapshot", "api-outage: restored on"}},
		"an add-on is removed": {change(unchanged, unchanged, remembers(resource.Object{Addon: true}.Remembered(),
			"object:v1/Namespace//db", "object:apps/v1/Deployment/db/web", "object:networking.k8s.io/v1/Ingress/db/web", "object:v1/Secret/db/sh.helm.release.v1.db.v1",
			"object:apps/v1/StatefulSet/db/queue", "object:example.com/v1/Database/db/orders", "object:v1/Secret/db/login", "object:v1/ServiceAccount/db/ci")),
			[]string{"data-loss: deleted: StatefulSet db/queue, Database db/orders, Secret db/login", "credential-invalidation: ServiceAccount db/ci"}},
		"static tokens are turned off": {change(unchanged, unchanged, remembers(fact.Record{Digest: "x"}, "file:"+layout.TokenFile)), []string{"credential-invalidation: all its tokens"}},
		"the token file is replaced":   {item("emei", component.NewFile(layout.TokenFile, []byte("new")), resource.Change{Action: resource.Update, Evidence: "old"}), []string{"credential-invalidation: the static token file is replaced"}},
		"hardening is turned off":      {change(unchanged, func(inv *inventory.Inventory) { inv.Cluster.Hardening = inventory.HardeningBaseline }), nil},
		"an identity provider is removed": {item("emei", resource.File{Path: layout.AuthenticationFile}, resource.Change{Action: resource.Update, Text: &resource.Text{
			Before: "    url: https://a.example\n    url: https://b.example\n", After: "    url: https://a.example\n"}}), []string{"credential-invalidation: stop working: https://b.example"}},
		"a rotation begins": {item(plan.Operator, resource.Authority{Name: plan.AuthorityKubernetes, Stage: resource.StageTrust}, update), nil},
		"a rotation ends":   {item(plan.Operator, resource.Authority{Name: plan.AuthorityServiceAccount, Stage: resource.StageForget}, update), []string{"credential-invalidation: service account tokens"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for i, c := range test.delta().Destructive() {
				line := string(c.Impact) + ": " + c.Summary
				if i < len(test.want) {
					if impact, part, _ := strings.Cut(test.want[i], ": "); impact == string(c.Impact) && strings.Contains(c.Summary, part) {
						line = test.want[i]
					}
				}
				got = append(got, line)
			}
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestInterruptedLeases(t *testing.T) {
	a := plantest.NewCA(t)
	single := func(inv *inventory.Inventory) { inv.Hosts = plantest.Without(inv, "shaolin", "wudang").Hosts }
	verbose := func(inv *inventory.Inventory) { inv.APIServer.Args = map[string]string{"v": "4"} }
	renamed := func(inv *inventory.Inventory) {
		inv.Scheduler.Args = map[string]string{"leader-elect-resource-name": "other"}
	}
	for name, tt := range map[string]struct {
		installed []func(*inventory.Inventory)
		want      []string
	}{
		"three API servers": {nil, []string{"kube-controller-manager", "kube-scheduler"}},
		"one API server":    {[]func(*inventory.Inventory){single}, []string{"kube-controller-manager", "kube-scheduler"}},
		"a renamed Lease":   {[]func(*inventory.Inventory){single, renamed}, []string{"kube-controller-manager"}},
	} {
		old, p := plantest.LabWith(t, a, tt.installed...), plantest.LabWith(t, a, append(tt.installed, verbose)...)
		got := p.Diff(plantest.Becomes(t, a, old, p)).InterruptedLeases()
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestInterruptedControllers(t *testing.T) {
	a := plantest.NewCA(t)
	same := func(*inventory.Inventory) {}
	single := func(inv *inventory.Inventory) { inv.Hosts = plantest.Without(inv, "shaolin", "wudang").Hosts }
	servers := func(inv *inventory.Inventory) { inv.APIServer.Args = map[string]string{"v": "4"} }
	members := func(inv *inventory.Inventory) { inv.Etcd.Args = map[string]string{"log-level": "debug"} }
	scheduler := resource.Process{Host: "emei", Pod: layout.SchedulerPod}
	for name, tt := range map[string]struct {
		installed, change func(*inventory.Inventory)
		broken            bool
		want              int
	}{
		"no change":            {same, same, false, 0},
		"three API servers":    {same, servers, false, 6},
		"a broken scheduler":   {same, servers, true, 5},
		"three etcd members":   {same, members, false, 0},
		"the only etcd member": {single, members, false, 2},
	} {
		old, p := plantest.LabWith(t, a, tt.installed), plantest.LabWith(t, a, tt.installed, tt.change)
		observed := plantest.Becomes(t, a, old, p)
		if tt.broken {
			observed.Facts(scheduler.Host).Put(fact.Key{Kind: fact.KindStaticPod, Name: scheduler.Pod}, fact.Pod{UID: "x", Attempt: 7})
		}
		if got := p.Diff(observed).InterruptedControllers(); len(got) != tt.want || tt.broken && slices.Contains(got, scheduler) {
			t.Errorf("%s: got %v, want %d healthy processes", name, got, tt.want)
		}
	}
}

// A pod that ignores the cordon returns after each eviction, so a drained node is not drained again.
func TestDrainedNodeWithAReturnedPod(t *testing.T) {
	a := plantest.NewCA(t)
	drained := func(inv *inventory.Inventory) { inv.Hosts[3].State = inventory.StateDrained }
	p := plantest.LabWith(t, a, drained, plantest.WorkerZone("north"))
	observed := plantest.Installed(t, p, a)
	observed.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "huashan"}, fact.Node{Exists: true, Ready: true, Unschedulable: true, Cordon: resource.CordonForState,
		Pods: []fact.NodePod{{Namespace: "shop", Name: "agent", EmptyDir: true, IgnoresCordon: true}}})
	if slices.ContainsFunc(p.LaterQueries(observed), func(q fact.Query) bool { return q.Kind == fact.KindPlacement }) {
		t.Error("the plan reads all pods")
	}
	d := p.Diff(observed)
	change := plantest.ItemsOf(d)[plan.NewStepID(plan.Cluster, resource.Node{Name: "huashan"}.ID())].Change
	if change.Action != resource.Update || slices.ContainsFunc(change.Fields, func(f resource.Field) bool { return f.Name == "pod" }) {
		t.Errorf("want an update of the labels and no eviction, got %+v", change)
	}
	if destructive := d.Destructive(); len(destructive) > 0 {
		t.Errorf("destructive changes: %v", destructive)
	}
}
