package takeover_test

import (
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// A host that only runs etcd is adopted if, and only if, kubeadm's API server uses it.
func TestTakeoverAdoptsOnlyTheClustersEtcd(t *testing.T) {
	for servers, want := range map[string]bool{"https://10.88.0.30:2379": true, "https://10.88.0.31:2379": false} {
		p := plantest.SettingsPlan(t, plantest.Edits{"#cluster", `imported_from = "kubeadm"`, `"routes"`, `"external"`, `"etcd", "master"`, `"master"`,
			"#top", "host \"member\" {\naddress = \"10.88.0.30\"\nroles = [\"etcd\"]\n}"})
		w := plantest.NewWorld(t, plantest.ModelCA())
		w.Install(p)
		w.Hosts["cp"].State, w.Hosts["member"].State = fact.State{}, fact.State{}
		w.Write("cp", layout.ManifestPath(layout.APIServerPod), []byte("kubeadm.kubernetes.io/endpoint: x\n- --etcd-servers="+servers+"\n"), resource.Ownership{Mode: 0o600})
		observed := w.Observe(p)
		if got := slices.Contains(p.Adopt(observed), "member"); got != want {
			t.Errorf("with --etcd-servers=%s, adopted: %t", servers, got)
		}
		if state := observed.Facts("member").Host.State; want && (len(state.Resources) != 1 || !state.RunByKubeadm(layout.EtcdUnit)) {
			t.Errorf("the member's state: %v", state.Resources)
		}
	}
}

// The certificates of an external etcd may lack the address of the etcd proxy.
func TestTakeoverOfExternalEtcdPrecedesTheProxy(t *testing.T) {
	w, p := kubeadmWorld(t, importable(3)), importedPlan(t, importable(3), nil)
	observed := w.ObserveImported(p)
	for _, o := range observed.Hosts {
		o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: "several-members"}, []string{layout.ManifestPath(layout.APIServerPod)})
	}
	d := p.Diff(observed)
	plantest.KeepsPhases(t, d, d.Graph())
	if !plantest.DependenciesOf(t, d)[model.ServerStep("master-0")][model.NewStepID("master-2", layout.EtcdUnit)] {
		t.Errorf("the first API server does not wait for the last member; problems: %v", d.Problems)
	}
}
