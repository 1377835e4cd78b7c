package plan

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// labWith compiles the lab inventory after some edits.
func labWith(t *testing.T, a Authorities, edits ...func(*inventory.Inventory)) *Plan {
	t.Helper()
	inv := load(t, "lab")
	for _, edit := range edits {
		edit(inv)
	}
	return compileWith(t, inv, a)
}

func TestDestructiveChanges(t *testing.T) {
	a := newTestCA(t)
	keys := casWithKeys{a, map[string]resource.EncryptionKeyFile{"one": {Fingerprint: "1", Length: 32}, "two": {Fingerprint: "2", Length: 32}}}
	type edit = func(*inventory.Inventory)
	unchanged := func(*inventory.Inventory) {}
	single := func(inv *inventory.Inventory) { inv.Hosts = without(inv, "shaolin", "wudang").Hosts }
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
	change := func(base, next edit, adjust ...func(Observed)) func() *Delta {
		return func() *Delta {
			old, p := labWith(t, keys, base), labWith(t, keys, base, next)
			observed := encryptedBy(t, keys, old, p, fact.Stored{})
			for _, f := range adjust {
				f(observed)
			}
			return p.Diff(observed)
		}
	}
	remembers := func(record fact.Record, ids ...string) func(Observed) {
		return func(o Observed) {
			for _, id := range ids {
				o.Hosts["emei"].Facts.Host.State.Resources[id] = &record
			}
		}
	}
	scratchPod := func(o Observed) {
		o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "huashan"}, fact.Node{Exists: true, Ready: true, Pods: []fact.NodePod{
			{Namespace: "shop", Name: "cache", EmptyDir: true}, {Namespace: "shop", Name: "web"}}})
	}
	state := func(state string) edit { return func(inv *inventory.Inventory) { inv.Hosts[3].State = state } }
	item := func(host string, r resource.Resource, c resource.Change) func() *Delta {
		return func() *Delta {
			d := change(unchanged, unchanged)()
			d.Items = append(d.Items, Item{Step: &Step{Host: host, Resource: r}, Change: &c})
			return d
		}
	}
	update := resource.Change{Action: resource.Update}
	balancer := resource.Change{Action: resource.Restart}

	for name, test := range map[string]struct {
		delta func() *Delta
		want  []string // "IMPACT: part of the summary"
	}{
		"no edit": {change(unchanged, unchanged), nil},
		"first installation": {func() *Delta {
			p := labWith(t, a, single)
			observed := Observed{Hosts: map[string]Observation{}}
			for _, h := range p.Inventory.Hosts {
				observed.Hosts[h.Name] = bare(p, h)
			}
			return p.Diff(observed)
		}, nil},
		"one of three API servers restarts": {change(unchanged, verbose), nil},
		"the only API server restarts":      {change(single, verbose), []string{"api-outage: the only running API server, on emei, restarts"}},
		"the endpoint's API server restarts": {change(func(inv *inventory.Inventory) {
			inv.LoadBalancer, inv.Cluster.Endpoint = nil, inventory.Endpoint{Host: "10.88.0.11", Address: inv.Hosts[0].Address, Port: APIServerPort}
		}, verbose), []string{"api-outage: on shaolin restarts: cluster.endpoint points to it"}},
		"one of three etcd members restarts": {change(unchanged, etcdFlag), nil},
		"the only etcd member restarts":      {change(single, etcdFlag), []string{"api-outage: the only etcd member, on emei"}},
		"the only load balancer reloads":     {change(unchanged, func(inv *inventory.Inventory) { inv.LoadBalancer.Timeout *= 2 }), nil},
		"the only load balancer restarts": {func() *Delta {
			d := change(unchanged, unchanged)()
			d.byStep()[NewStepID("emei", layout.UnitID(layout.NginxUnit))].Change = &balancer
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
		"a host is removed": {func() *Delta {
			p := compile(t, without(load(t, "lab"), "huashan"))
			observed := departed(compile(t, load(t, "lab")), p)
			scratchPod(observed)
			return p.Diff(observed)
		}, []string{"data-loss: shop/cache", "host-removal: hosts are removed from the cluster: huashan"}},
		"a host is reset": {func() *Delta { return resetOf(t, load(t, "lab"), "", nil, "huashan") }, []string{"data-loss: snapshots on huashan", "host-removal: huashan"}},
		"the cluster is reset": {func() *Delta {
			observed := installed(t, labWith(t, a), a)
			for _, o := range observed.Hosts {
				noted(o.Facts, "")
			}
			return Dismantle(load(t, "lab"), resource.Reset{}).Diff(observed)
		}, []string{"data-loss: the whole cluster", "host-removal: shaolin, wudang, emei, huashan"}},
		"a restore": {func() *Delta {
			p := labWith(t, a)
			return p.Restore(backup).Diff(becomes(t, a, p, p))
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
		"a rotation begins": {item(Operator, resource.Authority{Name: AuthorityKubernetes, Stage: resource.StageTrust}, update), nil},
		"a rotation ends":   {item(Operator, resource.Authority{Name: AuthorityServiceAccount, Stage: resource.StageForget}, update), []string{"credential-invalidation: service account tokens"}},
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
	a := newTestCA(t)
	single := func(inv *inventory.Inventory) { inv.Hosts = without(inv, "shaolin", "wudang").Hosts }
	verbose := func(inv *inventory.Inventory) { inv.APIServer.Args = map[string]string{"v": "4"} }
	renamed := func(inv *inventory.Inventory) {
		inv.Scheduler.Args = map[string]string{"leader-elect-resource-name": "other"}
	}
	for name, tt := range map[string]struct {
		installed []func(*inventory.Inventory)
		want      []string
	}{
		"three API servers": {},
		"one API server":    {[]func(*inventory.Inventory){single}, []string{"kube-controller-manager", "kube-scheduler"}},
		"a renamed Lease":   {[]func(*inventory.Inventory){single, renamed}, []string{"kube-controller-manager"}},
	} {
		old, p := labWith(t, a, tt.installed...), labWith(t, a, append(tt.installed, verbose)...)
		got := p.Diff(becomes(t, a, old, p)).InterruptedLeases()
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
