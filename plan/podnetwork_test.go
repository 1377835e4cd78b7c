package plan

import (
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The add-on "net" has a DaemonSet with a well-known name, or with an unknown one.
var (
	unnamedNetwork = edits{`"routes"`, `"external"`}
	namedNetwork   = edits{`"routes" {}`, `"external" { addon = "net" }`}
	ciliumAddon    = edits{"#top", "addon \"net\" { manifests = [\"/cilium\"] }\n#top"}
	unknownAddon   = edits{"#top", "addon \"net\" { manifests = [\"/own\"] }\n#top"}
)

func running(daemonSet string) func(Observed) {
	return func(o Observed) { o.Cluster.Put(fact.Key{Kind: fact.KindDaemonSets}, []string{"agent", daemonSet}) }
}

func TestFinalCheckOfAnExternalNetwork(t *testing.T) {
	newWorker := edits{"#top", "host \"spare\" {\naddress = \"10.88.0.21\"\nroles = [\"worker\"]\n}\n#top"}
	for _, c := range []struct {
		settingCase
		first bool   // a first installation
		want  string // what the final check does
		risk  string // a part of the risk network-unchecked
	}{
		{settingCase{name: "named", after: slices.Concat(namedNetwork, unknownAddon)}, true, "after the add-on, for cp node", ""},
		{settingCase{name: "recognized", after: slices.Concat(unnamedNetwork, ciliumAddon)}, true, "after the add-on, for cp node", ""},
		{settingCase{name: "unknown", after: slices.Concat(unnamedNetwork, unknownAddon)}, true, "nothing", "on cp and node"},
		{settingCase{name: "added later", before: unnamedNetwork, after: slices.Concat(unnamedNetwork, ciliumAddon)}, false, "after the add-on, for cp node", ""},
		{settingCase{name: "a new node of a running network", before: unnamedNetwork, after: slices.Concat(unnamedNetwork, newWorker), observe: running("calico-node")}, false, "for spare cp node", ""},
		{settingCase{name: "a new node of an unknown network", before: unnamedNetwork, after: slices.Concat(unnamedNetwork, newWorker), observe: running("own")}, false, "for Ready nodes", "on spare,"},
		{settingCase{name: "no change", before: slices.Concat(namedNetwork, unknownAddon), after: slices.Concat(namedNetwork, unknownAddon)}, false, "nothing", ""},
		{settingCase{name: "replaces routes", after: slices.Concat(namedNetwork, ciliumAddon)}, false, "nothing", "the new pod network"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var d *Delta
			if p := settingsPlan(t, c.after); c.first {
				d = p.Diff(newWorld(t, modelCA()).observe(p))
			} else {
				d = c.delta(t)
			}
			keepsPhases(t, d, d.Graph())
			final := d.byStep()[NewStepID(Cluster, component.UsableGate)]
			gate, got := final.Step.Resource.(resource.Gate), "for"
			for _, q := range gate.Asks {
				if q.Kind == fact.KindNode {
					got += " " + q.Name
				}
			}
			switch {
			case final.Change.Action == resource.NoOp:
				got = "nothing"
			case dependenciesOf(t, d)[final.Step.ID()][NewStepID(Cluster, component.AddonGate("net", nil).ID())]:
				got = "after the add-on, " + got
			case !strings.Contains(gate.Text, "every node"):
				got += " Ready nodes"
			}
			risk := ""
			if i := slices.IndexFunc(d.Risks, func(p Problem) bool { return p.Code == CodeNetworkUnchecked }); i >= 0 {
				risk = d.Risks[i].Summary
			}
			if got != c.want || !strings.Contains(risk, c.risk) || (risk == "") != (c.risk == "") {
				t.Errorf("the final check: %s, want %s; the risk: %q, want %q", got, c.want, risk, c.risk)
			}
		})
	}
}

func TestAddonsWaitForTheNetwork(t *testing.T) {
	p := settingsPlan(t, slices.Concat(namedNetwork, edits{"#top", `
kube_proxy { mode = "none" }
addon "shop" { manifests = ["/shop"] }
addon "crds" { manifests = ["/crds"] }
addon "net" {
  manifests = ["/own"]
  after     = ["crds"]
}`}))
	for name, want := range map[string][]string{"shop": {"net", "crds"}, "net": {"crds"}, "crds": nil} {
		if got := component.AddonsBefore(p.Inventory, name); !slices.Equal(got, want) {
			t.Errorf("%s waits for %q, want %q", name, got, want)
		}
	}
	if network := p.Inventory.Addons[1]; network.API.String() != "10.88.0.10:6443" {
		t.Errorf("%s reaches the API at %s", network.Name, network.API)
	}
}

func TestRemovingTheNetworkIsDestructive(t *testing.T) {
	for name, c := range map[string]struct {
		before, after edits
		want          bool
	}{
		"named":          {slices.Concat(namedNetwork, unknownAddon), unnamedNetwork, true},
		"recognized":     {slices.Concat(unnamedNetwork, ciliumAddon), unnamedNetwork, true},
		"another add-on": {slices.Concat(unnamedNetwork, unknownAddon), unnamedNetwork, false},
		"handed over":    {slices.Concat(namedNetwork, ciliumAddon), slices.Concat(unnamedNetwork, edits{"#top", `removed "net" {}`}), false},
	} {
		d := settingCase{before: c.before, after: c.after}.delta(t)
		if got := slices.ContainsFunc(d.Destructive(), func(c DestructiveChange) bool { return c.Code == "pod-network-removed" }); got != c.want {
			t.Errorf("%s: destructive changes: %v", name, d.Destructive())
		}
	}
}

func TestFailuresOfAKnownNetwork(t *testing.T) {
	p := settingsPlan(t, slices.Concat(unnamedNetwork, edits{"#top", `kube_proxy { mode = "none" }`}))
	for want, breaks := range map[string]func(Observed){
		"node cp: NotReady: no CNI": func(o Observed) {
			o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "cp"}, fact.Node{Exists: true, Message: "no CNI"})
		},
		"UDP port 8472": func(o Observed) {
			o.Hosts["cp"].Facts.Put(fact.Key{Kind: fact.KindPodView, Name: component.CheckPods}, fact.PodView{Peers: map[string]fact.Reply{"10.244.0.2": fact.Silent}})
		},
		"can't reach the API at its service address; without kube-proxy": func(o Observed) {
			for _, h := range p.Inventory.With(inventory.RoleMaster) {
				o.Hosts[h.Name].Facts.Put(fact.Key{Kind: fact.KindPodView, Name: component.CheckPods}, fact.PodView{API: fact.Silent})
			}
			delete(o.Hosts, "node")
		},
	} {
		o := seenCluster(p)
		running("cilium")(o)
		breaks(o)
		if got := p.Unusable(o); len(got) != 1 || !strings.Contains(got[0].String()+"; "+got[0].Hint, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestResetNamesTheLeftoversOfANetwork(t *testing.T) {
	w, p := newWorld(t, modelCA()), settingsPlan(t, unnamedNetwork)
	w.install(p)
	p = Dismantle(p.Inventory, resource.Reset{})
	observed, query := w.observe(p), preflight.NetworkLeftoversQuery()
	if !slices.ContainsFunc(p.Queries("node"), func(q fact.Query) bool { return q.Key() == query.Key() }) {
		t.Fatal("the reset does not query the interfaces")
	}
	own, err := exec.Command("sh", "-c", query.Script).Output()
	if runtime.GOOS == "linux" && (err != nil || !slices.Contains(strings.Fields(string(own)), "lo")) {
		t.Fatalf("the script printed %q: %v", own, err)
	}
	observed.Hosts["cp"].Facts.Put(query.Key(), []string{"lo", "eth0"})
	observed.Hosts["node"].Facts.Put(query.Key(), []string{"lo", "eth0", "vxlan.calico"})
	if risks := p.Diff(observed).Risks; len(risks) != 1 || risks[0].Host != "node" || risks[0].Code != "calico-leftovers" || !strings.HasSuffix(risks[0].Hint, "; reboot") {
		t.Errorf("risks: %q", risks)
	}
}

func TestHintNamesCiliumsOwnPort(t *testing.T) {
	for port, want := range map[string]string{"8473": "UDP port 8473 (", "0": "UDP port 8472 (", "null": "UDP port 8472 ("} {
		p := settingsPlan(t, slices.Concat(toCilium, edits{`namespace = "kube-system"`, "values = { tunnelPort = " + port + " }"}))
		o := seenCluster(p)
		running("cilium")(o)
		o.Hosts["cp"].Facts.Put(fact.Key{Kind: fact.KindPodView, Name: component.CheckPods}, fact.PodView{Peers: map[string]fact.Reply{"10.244.0.2": fact.Silent}})
		if got := p.Unusable(o); len(got) != 1 || !strings.Contains(got[0].Hint, want) {
			t.Errorf("tunnelPort = %s: got %+v, want the hint %q", port, got, want)
		}
	}
}
