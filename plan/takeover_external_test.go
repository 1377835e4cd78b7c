package plan

import (
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

// A host that only runs etcd is adopted if, and only if, kubeadm's API server uses it.
func TestTakeoverAdoptsOnlyTheClustersEtcd(t *testing.T) {
	for servers, want := range map[string]bool{"https://10.88.0.30:2379": true, "https://10.88.0.31:2379": false} {
		p := settingsPlan(t, edits{"#cluster", `imported_from = "kubeadm"`, `"routes"`, `"external"`, `"etcd", "master"`, `"master"`,
			"#top", "host \"member\" {\naddress = \"10.88.0.30\"\nroles = [\"etcd\"]\n}"})
		w := newWorld(t, modelCA())
		w.install(p)
		w.hosts["cp"].state, w.hosts["member"].state = fact.State{}, fact.State{}
		w.write("cp", layout.ManifestPath(layout.APIServerPod), []byte("kubeadm.kubernetes.io/endpoint: x\n- --etcd-servers="+servers+"\n"), resource.Ownership{Mode: 0o600})
		observed := w.observe(p)
		if got := slices.Contains(p.Adopt(observed), "member"); got != want {
			t.Errorf("with --etcd-servers=%s, adopted: %t", servers, got)
		}
		if state := observed.Facts("member").Host.State; want && (len(state.Resources) != 1 || !state.RunByKubeadm(layout.EtcdUnit)) {
			t.Errorf("the member's state: %v", state.Resources)
		}
	}
}
