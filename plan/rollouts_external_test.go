package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestExternalNetworkReadyChecks(t *testing.T) {
	external := edits{`"routes"`, `"external"`}
	kubelets := slices.Concat(external, edits{"#top", "kubelet { settings = { maxPods = 50 } }"})
	runtimes := slices.Concat(external, edits{"#runtime", `settings = { debug = { level = "info" } }`})
	secondControlPlane := edits{`["worker"]`, `["master"]`, "#cluster", `endpoint = "10.88.0.10:6443"`}
	notReady := func(message string, hosts ...string) func(Observed) {
		return func(o Observed) {
			for _, host := range hosts {
				node, _ := o.Cluster.Node(host)
				node.Ready, node.Message = false, message
				o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: host}, node)
			}
		}
	}
	const noCNI, silent = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady", "Kubelet stopped posting node status."
	interrupted := func(w *world) {
		steps := settingsPlan(t, kubelets).Steps
		content := steps[slices.IndexFunc(steps, func(s Step) bool { return s.ID() == NewStepID("node", resource.File{Path: layout.KubeletConfig}.ID()) })].Resource.(resource.File).Content
		w.write("node", layout.KubeletConfig, []byte(content), resource.Ownership{Mode: w.hosts["node"].files[layout.KubeletConfig].Mode})
	}
	for _, tt := range []struct {
		settingCase
		// The field want has one line for each updated host. "ready" means that the update waits
		// for this node to be Ready again. "after HOST" means that HOST must be Ready first.
		// "inconclusive" means that Turn.Inconclusive is set.
		want []string
	}{
		{settingCase{name: "kubelets", before: external, after: kubelets}, []string{"cp ready", "node ready"}},
		{settingCase{name: "runtimes", before: external, after: runtimes}, []string{"cp ready", "node ready"}},
		{settingCase{name: "limited", before: external, after: kubelets, limit: []string{"node"}}, []string{"node ready"}},
		{settingCase{name: "no CNI yet", before: external, after: kubelets, observe: notReady(noCNI, "cp", "node")}, []string{"cp", "node"}},
		{settingCase{name: "one node was not Ready", before: external, after: kubelets, observe: notReady(silent, "node")}, []string{"cp ready", "node inconclusive"}},
		{settingCase{name: "an interrupted apply broke it", before: external, after: kubelets, hosts: interrupted, observe: notReady(silent, "node")}, []string{"cp ready", "node ready"}},
		{settingCase{name: "interrupted without CNI", before: external, after: kubelets, hosts: interrupted, observe: notReady(noCNI, "cp", "node")}, []string{"cp", "node"}},
		{settingCase{name: "the built-in network is removed", after: kubelets}, []string{"cp", "node"}},
		{settingCase{name: "control-plane nodes", before: slices.Concat(external, secondControlPlane), after: slices.Concat(kubelets, secondControlPlane), observe: notReady(noCNI, "node")},
			[]string{"cp ready", "node after cp inconclusive"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := tt.delta(t)
			var got []string
			for _, turn := range d.Turns {
				step := d.byStep()[turn.Step].Step
				text := step.Host
				if slices.Contains(step.Rollout.After, component.NodeReady(step.Host)) {
					text += " ready"
				} else if !slices.ContainsFunc(d.Risks, func(r Problem) bool {
					return strings.Contains(r.Summary, "does not wait for") && strings.Contains(r.Summary, " "+step.Host+" ")
				}) {
					t.Errorf("no risk says that %s is not checked: %v", step.Host, d.Risks)
				}
				for _, gate := range step.Rollout.Before {
					text += " after " + gate.Host
				}
				if turn.Inconclusive {
					text += " inconclusive"
				}
				got = append(got, text)
			}
			slices.Sort(got)
			if diff := cmp.Diff(tt.want, got); diff != "" || len(d.Problems) > 0 {
				t.Errorf("problems %v; rolling updates (-want +got):\n%s", d.Problems, diff)
			}
		})
	}
}

// A first installation with an external pod network must not wait for any node to be Ready. Nodes
// become Ready only after the user installs a CNI plugin.
func TestExternalNetworkInstallationWaitsForNoNode(t *testing.T) {
	p := settingsPlan(t, edits{`"routes"`, `"external"`})
	for _, item := range p.Diff(newWorld(t, modelCA()).observe(p)).Items {
		if r := item.Step.Rollout; r != nil && slices.Contains(r.After, component.NodeReady(item.Step.Host)) {
			t.Errorf("%s waits for its node", item.Step.ID())
		}
	}
}

// If a node's kubelet is stopped, the update of its container runtime must not wait for the node to
// be Ready, because the kubelet starts only after that update. This is true even if the API still
// shows the node as Ready, which it does for a while after the kubelet stops.
func TestRuntimeUpdateDoesNotWaitForAStoppedKubelet(t *testing.T) {
	for _, network := range []string{`"routes"`, `"external"`} {
		d := settingCase{
			before: edits{`"routes"`, network}, after: edits{`"routes"`, network, "#runtime", `cgroup_driver = "cgroupfs"`}, limit: []string{"node"}, hosts: stopped("node", KubeletUnit),
			observe: func(o Observed) {
				o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "node"}, fact.Node{Exists: true, Ready: true})
			},
		}.delta(t)
		for unit, want := range map[string]bool{layout.ContainerdUnit: false, KubeletUnit: true} {
			if got := slices.Contains(d.byStep()[NewStepID("node", layout.UnitID(unit))].Step.Rollout.After, component.NodeReady("node")); got != want {
				t.Errorf("network %s: %s waits for the node: %t, want %t", network, unit, got, want)
			}
		}
	}
}
