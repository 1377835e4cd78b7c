package migrate_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// ciliumChart makes the add-on render Cilium's ConfigMap, with the chart's defaults, a free address
// range, and the given changes.
func ciliumChart(changes map[string]string) func(plan.Observed) {
	data := map[string]string{"ipam": "cluster-pool", "cluster-pool-ipv4-cidr": "10.245.0.0/16", "routing-mode": "tunnel", "tunnel-protocol": "vxlan", "enable-ipv4-masquerade": "true"}
	maps.Copy(data, changes)
	manifest, _ := json.Marshal(map[string]any{"data": data})
	return func(o plan.Observed) {
		o.Cluster.Put(fact.Key{Kind: fact.KindRelease, Name: "kube-system/net"}, fact.Release{Chart: "cilium-1.20.5", ReleaseOperation: fact.ReleaseOperation{Action: fact.Install},
			Objects: []fact.ReleaseObject{{APIVersion: "v1", Kind: "ConfigMap", Namespace: "kube-system", Name: "cilium-config", Manifest: manifest, Found: &fact.Object{}}}})
	}
}

func migrated(hosts ...string) func(*plantest.World) {
	return func(w *plantest.World) {
		for _, host := range hosts {
			delete(w.Hosts[host].Files, layout.CNIConfig)
		}
	}
}

func TestMigrationOrder(t *testing.T) {
	move := func(host string) plan.StepID { return plan.NewStepID(host, resource.Migration{}.ID()) }
	for name, c := range map[string]struct {
		done  []string
		steps []plan.StepID
	}{
		"from the start":  {nil, []plan.StepID{move(plan.Cluster), move("node"), move("cp")}},
		"after one node":  {[]string{"node"}, []plan.StepID{move(plan.Cluster), move("cp")}},
		"after all nodes": {[]string{"node", "cp"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			d := plantest.SettingCase{After: plantest.ToCilium, Hosts: migrated(c.done...), Observe: ciliumChart(nil)}.Delta(t)
			if len(d.Problems)+len(d.Destructive()) > 0 || slices.ContainsFunc(d.Risks, func(r plan.Problem) bool { return r.Code == plan.CodeNetworkUnchecked }) {
				t.Errorf("problems %q, destructive changes %q, risks %q", d.Problems, d.Destructive(), d.Risks)
			}
			plantest.KeepsPhases(t, d, d.Graph())
			before, final := plantest.DependenciesOf(t, d), plan.NewStepID(plan.Cluster, component.UsableGate)
			order := append(c.steps, plan.NewStepID(plan.Cluster, resource.Release{Namespace: "kube-system", Name: "net"}.ID()), final)
			for i, id := range order[1:] {
				if !before[id][order[i]] || plantest.ItemsOf(d)[id].Change.Action == resource.NoOp {
					t.Errorf("%s does not run after %s", id, order[i])
				}
			}
			moves := 0
			for _, item := range d.Items {
				if id := item.Step.ID(); id.Kind() == resource.KindMigration {
					moves++
				} else if item.Change.Action == resource.Delete && !before[id][final] {
					t.Errorf("%s is deleted before the final check", id)
				}
			}
			if moves != len(c.steps) {
				t.Errorf("%d steps of the migration, want %d", moves, len(c.steps))
			}
		})
	}
}

func TestMigrationOrOutage(t *testing.T) {
	for want, c := range map[string]struct {
		before, after plantest.Edits
		config        map[string]string
	}{
		"ipam.mode":                  {config: map[string]string{"ipam": "kubernetes"}},
		"clusterPoolIPv4PodCIDRList": {config: map[string]string{"cluster-pool-ipv4-cidr": "10.0.0.0/8"}},
		"routingMode":                {config: map[string]string{"routing-mode": "native"}},
		"chainingMode":               {config: map[string]string{"cni-chaining-mode": "portmap"}},
		"tunnelPort":                 {before: plantest.Edits{`"routes"`, `"flannel"`}},
		"`policies`":                 {before: plantest.Edits{`"routes" {}`, `"routes" { policies = true }`}},
		"kube-proxy":                 {after: plantest.Edits{"#top", `kube_proxy { mode = "none" }`}},
	} {
		d := plantest.SettingCase{Before: c.before, After: slices.Concat(plantest.ToCilium, c.after), Observe: ciliumChart(c.config)}.Delta(t)
		announced := slices.ContainsFunc(d.Destructive(), func(c plan.DestructiveChange) bool {
			return strings.Contains(c.Summary, "all pods lose their network") && strings.Contains(c.Hint, want)
		})
		if !announced || plantest.ItemsOf(d)[plan.NewStepID(plan.Cluster, resource.Migration{}.ID())] != nil {
			t.Errorf("want an outage whose hint names %s, got %q", want, d.Destructive())
		}
	}
}

func TestMigrationWithFirewalld(t *testing.T) {
	for name, c := range map[string]struct {
		pools, trusted string
		advised        string // the range that the hint adds to a zone
		migrates       bool
	}{
		"another range is trusted": {"10.245.0.0/16", "192.168.0.0/24", "10.245.0.0/16", false},
		"the pool is trusted":      {"10.245.0.0/16", "10.245.0.0/16", "", true},
		"one of two is trusted":    {"10.245.0.0/16 10.246.0.0/16", "10.245.0.0/16", "10.246.0.0/16", false},
		"the pool must change":     {"10.0.0.0/8", "192.168.0.0/24", "", false},
	} {
		d := plantest.SettingCase{After: plantest.ToCilium, Observe: func(o plan.Observed) {
			ciliumChart(map[string]string{"cluster-pool-ipv4-cidr": c.pools})(o)
			o.Facts("node").Put(fact.Key{Kind: fact.KindCondition, Name: "firewalld"}, []string{"running", "loaded", "source 10.244.0.0/16", "taken " + c.trusted})
		}}.Delta(t)
		var advised string
		for _, change := range d.Destructive() {
			if _, rest, ok := strings.Cut(change.Hint, "--permanent --zone=trusted --add-source="); ok {
				advised, _, _ = strings.Cut(rest, "` on node, because")
			}
		}
		if migrates := plantest.ItemsOf(d)[plan.NewStepID(plan.Cluster, resource.Migration{}.ID())] != nil; migrates != c.migrates || advised != c.advised {
			t.Errorf("%s: migrates: %t, destructive changes: %q", name, migrates, d.Destructive())
		}
	}
}

func TestMigrationRefusesOtherChanges(t *testing.T) {
	for want, c := range map[string]plantest.SettingCase{
		"-limit":    {Limit: []string{"node"}},
		"new nodes": {After: plantest.Edits{"#top", "host \"spare\" {\naddress = \"10.88.0.21\"\nroles = [\"worker\"]\n}"}},
		"versions":  {After: plantest.Edits{"1.36.3", "1.36.4"}},
	} {
		c.After, c.Observe = slices.Concat(plantest.ToCilium, c.After), ciliumChart(nil)
		plantest.WantOneProblem(t, c.Delta(t), want)
	}
}

func TestMigrationAnnouncesItsOperator(t *testing.T) {
	for _, c := range []struct {
		replicas string
		resumed  bool // the Deployment exists, but its pod is not ready
		want     int
	}{{"1", false, 1}, {"1", true, 1}, {"2", false, 0}} {
		d := plantest.SettingCase{After: plantest.ToCilium, Observe: func(o plan.Observed) {
			ciliumChart(nil)(o)
			release, _ := o.Cluster.Release("kube-system/net")
			release.Objects = append(release.Objects, fact.ReleaseObject{APIVersion: "apps/v1", Kind: "Deployment", Namespace: "kube-system", Name: "cilium-operator",
				Manifest: []byte(`{"spec": {"replicas": ` + c.replicas + `}}`), Found: &fact.Object{Exists: c.resumed}})
			o.Cluster.Put(fact.Key{Kind: fact.KindRelease, Name: "kube-system/net"}, release)
		}}.Delta(t)
		if len(d.Workloads) != c.want {
			t.Errorf("%+v: %v", c, d.Workloads)
		}
	}
}

func TestMigrationAnnouncesLossesOfPods(t *testing.T) {
	evicted := fact.NodePod{Namespace: "default", Name: "web", EmptyDir: true}
	for name, c := range map[string]struct {
		pod    fact.NodePod
		config map[string]string
		want   []string
	}{
		"an evicted pod":         {evicted, nil, nil},
		"a DaemonSet's emptyDir": {fact.NodePod{Name: "agent", EmptyDir: true}, nil, []string{"emptydirs-deleted"}},
		"a hostPort":             {fact.NodePod{Name: "agent", HostPort: true}, nil, []string{"host-ports-stop"}},
		"a hostPort that stays":  {fact.NodePod{Name: "agent", HostPort: true}, map[string]string{"kube-proxy-replacement": "true"}, nil},
	} {
		d := plantest.SettingCase{After: plantest.ToCilium, Observe: func(o plan.Observed) {
			ciliumChart(c.config)(o)
			node, _ := o.Cluster.Node("node")
			node.Pods, node.Networked = []fact.NodePod{evicted}, []fact.NodePod{c.pod}
			o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "node"}, node)
		}}.Delta(t)
		var got []string
		web := 0
		for _, change := range d.Destructive() {
			if web += strings.Count(change.Summary, "default/web"); strings.Contains(change.Summary, "/agent") {
				got = append(got, change.Code)
			}
		}
		if !slices.Equal(got, c.want) || web != 1 {
			t.Errorf("%s: %q", name, d.Destructive())
		}
	}
}
