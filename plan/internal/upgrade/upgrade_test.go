package upgrade_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The golden file shows the order in which an upgrade restarts processes. This is only one of many
// valid orders. TestUpgradeEdges checks the dependencies that every order must respect.
func TestUpgradeOrder(t *testing.T) {
	w := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(35, 4)))
	var got strings.Builder
	before := map[string]string{}
	for host, h := range w.Hosts {
		for name, p := range h.Processes {
			before[host+" "+name] = p.Version
		}
	}
	w.Started = func(host, name string, p *plantest.SimProcess) {
		if was := before[host+" "+name]; was != p.Version {
			fmt.Fprintf(&got, "%s %s %s → %s\n", host, name, was, p.Version)
		} else {
			fmt.Fprintf(&got, "%s %s restarted\n", host, name)
		}
		before[host+" "+name] = p.Version
	}
	next := plantest.CompileWith(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3)), plantest.ModelCA())
	w.Install(next)
	plantest.Golden(t, "testdata/order.txt", []byte(got.String()))
	if left := plantest.Changes(next.Diff(w.Observe(next))); len(left) > 0 {
		t.Errorf("left after the upgrade:\n%s", strings.Join(left, "\n"))
	}
}

// The test checks the order of a minor upgrade for every test inventory with Kubernetes. No process
// may be upgraded before an API server that it uses. All images must be imported before the first
// API server changes.
func TestUpgradeEdges(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	for name, inv := range plantest.Variants(t) {
		if !inv.Kubernetes() || inv.Network.Kind == inventory.NetworkExternal {
			continue
		}
		t.Run(name, func(t *testing.T) {
			target := inv.Cluster.Version
			inv.Cluster.Version = fmt.Sprintf("1.%d.0", inventory.MinorsBetween("1.0.0", target)-1)
			w := plantest.Living(t, inv)
			inv.Cluster.Version = target
			p := plantest.CompileWith(t, inv, plantest.ModelCA())
			delta := p.Diff(w.Observe(p))
			for _, problem := range delta.Problems {
				t.Errorf("problem on %s: %s", problem.Host, problem.Summary)
			}
			nodes := delta.Graph()
			plantest.KeepsPhases(t, delta, nodes)
			at := map[plan.StepID]int{}
			for i, n := range nodes {
				if n.Blocked {
					t.Errorf("%s waits for what is not in the plan", n.Items[0].Step.ID())
				}
				for _, item := range n.Items {
					at[item.Step.ID()] = i
				}
			}
			if left := plantest.Cycle(nodes); len(left) > 0 {
				t.Fatalf("these wait for each other: %v", left)
			}
			before := func(first, then plan.StepID) {
				t.Helper()
				i, ok := at[first]
				j, also := at[then]
				if !ok || !also {
					t.Fatalf("%s or %s is not in the plan", first, then)
				}
				if !plantest.Reaches(nodes, j, i) {
					t.Errorf("%s does not wait for %s", then, first)
				}
			}
			pod := func(h *inventory.Host, name string) plan.StepID {
				return plan.NewStepID(h.Name, resource.StaticPod{Path: layout.ManifestPath(name)}.ID())
			}
			kubelet := func(h *inventory.Host) plan.StepID { return plan.NewStepID(h.Name, layout.UnitID(plan.KubeletUnit)) }
			masters := inv.With(inventory.RoleMaster)
			for _, server := range masters {
				for _, item := range delta.Items {
					if _, image := item.Step.Resource.(resource.Image); image && item.Change.Changes() {
						before(item.Step.ID(), pod(server, layout.APIServerPod))
					}
				}
				for _, h := range masters {
					before(pod(server, layout.APIServerPod), pod(h, layout.ControllerPod))
					before(pod(server, layout.APIServerPod), pod(h, layout.SchedulerPod))
					before(pod(server, layout.APIServerPod), kubelet(h))
					before(pod(server, layout.ControllerPod), kubelet(h))
					before(pod(server, layout.SchedulerPod), kubelet(h))
				}
				for _, h := range inv.Nodes() {
					if !h.Has(inventory.RoleMaster) {
						before(kubelet(server), kubelet(h))
					}
					if component.OnProxied(inv, *h) {
						before(pod(server, layout.APIServerPod), plan.NewStepID(h.Name, layout.UnitID(layout.KubeProxyUnit)))
						before(kubelet(h), plan.NewStepID(h.Name, layout.UnitID(layout.KubeProxyUnit)))
					}
				}
			}
		})
	}
}

// The golden file shows the refused version changes with their hints, and the warnings for the
// accepted changes.
func TestUpgradeProblems(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	kubelet := func(host, version string) func(*plantest.World) {
		return func(w *plantest.World) { w.Host(host).Processes[plan.KubeletUnit].Version = version }
	}
	etcd := func(version string) func(*plantest.World) {
		return func(w *plantest.World) {
			for _, h := range w.Hosts {
				if record, ok := h.State.Record(string(resource.NewID(resource.KindArtifact, layout.ReleaseEtcd))); ok {
					record.Version = version
					h.State.Resources[string(resource.NewID(resource.KindArtifact, layout.ReleaseEtcd))] = &record
				}
			}
		}
	}
	manifest := func(host, pod, version string) func(*plantest.World) {
		return func(w *plantest.World) {
			file := w.Host(host).Files[layout.ManifestPath(pod)]
			file.Content = plantest.ImageVersion.ReplaceAll(file.Content, []byte(`image: "registry.k8s.io/x:v`+version+`"`))
			file.SHA256 = resource.SHA256(file.Content)
			w.Host(host).Files[layout.ManifestPath(pod)] = file
		}
	}
	manifests := func(version string, hosts ...string) func(*plantest.World) {
		return func(w *plantest.World) {
			for _, host := range hosts {
				for _, pod := range []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod} {
					manifest(host, pod, version)(w)
				}
			}
		}
	}
	var got strings.Builder
	for _, c := range []struct {
		name     string
		from, to plantest.Draft
		found    func(*plantest.World) // modifies the installed cluster
		limit    []string
	}{
		{name: "one minor", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3)},
		{name: "a patch", from: plantest.Upgradable(36, 1), to: plantest.Upgradable(36, 3)},
		{name: "a patch back", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 1)},
		{name: "a minor skipped", from: plantest.Upgradable(34, 2), to: plantest.Upgradable(36, 3)},
		{name: "two minors skipped", from: plantest.Upgradable(33, 6), to: plantest.Upgradable(36, 3)},
		{name: "a minor skipped that is not known", from: plantest.Upgradable(33, 6), to: plantest.Upgradable(34, 4), found: manifests("1.31.9", "master-0", "master-1", "master-2")},
		{name: "a minor back", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(35, 4)},
		{name: "a minor back, where one API server came further", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(35, 5), found: manifest("master-0", layout.APIServerPod, "1.36.3")},
		{name: "an upgrade that was interrupted", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: manifest("master-0", layout.APIServerPod, "1.36.3")},
		{name: "API servers too far apart", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 3), found: manifest("master-2", layout.APIServerPod, "1.34.2")},
		{name: "a controller manager left behind", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: manifest("master-2", layout.ControllerPod, "1.34.2")},
		{name: "a kubelet that is newer than the API servers", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: kubelet("worker-1", "1.36.3")},
		{name: "a kubelet that is newer than the API servers will be", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(35, 5), found: kubelet("worker-1", "1.36.3")},
		{name: "a kubelet that is too old", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: kubelet("worker-1", "1.32.1")},
		{name: "a kubelet that is old", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: kubelet("worker-1", "1.33.1")},
		{name: "some masters only", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), limit: []string{"master-0", "worker-0"}},
		{name: "a worker before the masters", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), limit: []string{"worker-0"}},
		{name: "the masters only", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), limit: []string{"master-0", "master-1", "master-2"}},
		{name: "a patch of a worker only", from: plantest.Upgradable(36, 1), to: plantest.Upgradable(36, 3), limit: []string{"worker-0"}},
		{name: "a master that can't be reached", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) { w.PowerCut("master-1") }},
		{name: "a worker that can't be reached", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) { w.PowerCut("worker-1") }},
		{name: "a kubelet that does not run", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) {
			w.Host("master-1").Processes[plan.KubeletUnit].Running = false
		}},
		{name: "a disk that is full", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) { w.Host("worker-1").Free = 300 << 20 }},
		{name: "deprecated APIs", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) {
			old := fact.DeprecatedAPI{Group: "flowcontrol.apiserver.k8s.io", Version: "v1beta3", Resource: "flowschemas", Removed: "1.36"}
			w.Deprecated = map[string]fact.Deprecated{
				"master-0": {APIs: []fact.DeprecatedAPI{{Version: "v1", Resource: "endpoints", Removed: "1.40"}, old}},
				"master-1": {Err: "connection refused"}, "master-2": {APIs: []fact.DeprecatedAPI{old}},
			}
		}},
		{name: "pods that nobody makes again", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) {
			w.Pods = map[string][]fact.NodePod{"worker-1": {{Namespace: "default", Name: "web-1"}, {Namespace: "default", Name: "debug", Bare: true}}}
		}},
		{name: "pods that nobody makes again, and a patch", from: plantest.Upgradable(36, 1), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) {
			w.Pods = map[string][]fact.NodePod{"worker-1": {{Namespace: "default", Name: "debug", Bare: true}}}
		}},
		{name: "etcd, one minor", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 3), found: etcd("3.5.26")},
		{name: "etcd, one minor from an early patch", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 3), found: etcd("3.5.24")},
		{name: "etcd, a minor skipped", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 3), found: etcd("3.4.30")},
		{name: "etcd, a minor back", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 3), found: etcd("3.7.0")},
		{name: "etcd, a patch back", from: plantest.Upgradable(36, 3), to: plantest.Upgradable(36, 3), found: etcd("3.6.9")},
		{name: "etcd without a majority", from: plantest.Upgradable(35, 4), to: plantest.Upgradable(36, 3), found: func(w *plantest.World) { w.NoQuorum = true }},
	} {
		w := plantest.Living(t, plantest.LoadDraft(t, c.from))
		if c.found != nil {
			c.found(w)
		}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, c.to), plantest.ModelCA()).Limit(c.limit)
		delta := p.Diff(w.Observe(p))
		fmt.Fprintf(&got, "# %s\n", c.name)
		if delta.Upgrade == nil {
			fmt.Fprintln(&got, "  versions stay")
		} else {
			fmt.Fprintf(&got, "  %s\n", delta.Upgrade.Title())
			for _, risk := range delta.Upgrade.Risks {
				fmt.Fprintf(&got, "  risk: %s\n", risk)
			}
		}
		for _, problem := range delta.Problems {
			fmt.Fprintf(&got, "  problem, %s: %s\n    hint: %s\n", problem.Host, problem.Summary, strings.ReplaceAll(problem.Hint, "\n", "\n          "))
		}
	}
	plantest.Golden(t, "testdata/problems.txt", []byte(got.String()))
}

// If the new version does not start on the first host, its binary or manifest is rolled back and no
// other host is upgraded.
func TestFailedUpgradeIsRolledBack(t *testing.T) {
	for _, c := range []struct {
		process string
		file    string
		is      []string // components that are upgraded before the failure
	}{
		{layout.APIServerPod, layout.ManifestPath(layout.APIServerPod), nil},
		{layout.ControllerPod, layout.ManifestPath(layout.ControllerPod), []string{layout.APIServerPod}},
		{plan.KubeletUnit, "/usr/local/bin/kubelet", []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod}},
	} {
		t.Run(c.process, func(t *testing.T) {
			w := plantest.Living(t, plantest.LoadDraft(t, plantest.Upgradable(35, 4)))
			before := w.Versions()
			first := w.Host("master-0")
			file := first.Files[c.file].SHA256
			first.Processes[c.process].Only = first.Processes[c.process].Loaded
			p := plantest.CompileWith(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3)), plantest.ModelCA())
			r := plantest.NewSimRun(nil, w, p.Diff(w.Observe(p)))
			r.Sorted = true
			r.Execute()
			if len(r.Failed) != 1 {
				t.Errorf("failed: %v", r.Failed)
			}
			if first.Files[c.file].SHA256 != file {
				t.Errorf("%s is not as before", c.file)
			}
			now := w.Versions()
			for at, was := range before {
				_, process, _ := strings.Cut(at, " ")
				want := was
				if slices.Contains(c.is, process) {
					want = "1.36.3"
				}
				// The controller manager and the scheduler are in the same rolling update group, so
				// either may be upgraded first.
				if c.process == layout.ControllerPod && process == layout.SchedulerPod {
					continue
				}
				if now[at] != want {
					t.Errorf("%s is %s, not %s", at, now[at], want)
				}
			}
		})
	}
}

// An upgrade can be killed at any point, any number of times, and a later run finishes it. The
// version skew policy is never violated.
func TestUpgradeInterrupted(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	plantest.Seeded(t)
	from, to := plantest.Upgradable(35, 4), plantest.Upgradable(36, 3)
	p := plantest.CompileWith(t, plantest.LoadDraft(t, to), plantest.ModelCA())
	first := plantest.CompileWith(t, plantest.LoadDraft(t, from), plantest.ModelCA())
	rapid.Check(t, func(rt *rapid.T) {
		w := plantest.NewWorld(t, plantest.ModelCA())
		w.Install(first)
		for range rapid.IntRange(1, 3).Draw(rt, "kills") {
			r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
			r.Faults = map[int]string{rapid.IntRange(1, 150).Draw(rt, "moment"): plantest.Crash}
			r.Execute()
			w.ComeUp()
		}
		w.Converge(rt, p, "")
		for at, version := range w.Versions() {
			if version != "1.36.3" {
				rt.Fatalf("%s is %s", at, version)
			}
		}
	})
}

// During an upgrade, two adjacent minor versions run side by side. Their API servers and kubelets
// must therefore get the same arguments. The two plans may differ only in version numbers, which
// include the apiVersion of AuthenticationConfiguration.
func TestAdjacentMinorVersionsGetSameArguments(t *testing.T) {
	minors := inventory.SupportedMinors()
	for i := range minors[1:] {
		newer, older := plantest.Load(t, "three-masters"), plantest.Load(t, "three-masters")
		newer.Cluster.Version, older.Cluster.Version = minors[i]+".0", minors[i+1]+".0"
		contents := func(inv *inventory.Inventory) map[plan.StepID]string {
			found := map[plan.StepID]string{}
			for _, s := range plantest.Compile(t, inv).Steps {
				var text string
				switch r := s.Resource.(type) {
				case resource.File:
					text = r.Content
				case resource.StaticPod:
					text = r.Manifest
				default:
					continue
				}
				if s.Host != plan.Operator { // skip the lock file, because it lists different downloads for each version
					text = strings.ReplaceAll(text, "apiVersion: "+component.AuthenticationVersion(inv.Cluster.Version)+"\nkind: Auth", "apiVersion: VERSION\nkind: Auth")
					found[s.ID()] = strings.ReplaceAll(text, inv.Cluster.Version, "VERSION")
				}
			}
			return found
		}
		if diff := cmp.Diff(contents(older), contents(newer)); diff != "" {
			t.Errorf("%s and %s (-older +newer):\n%s", older.Cluster.Version, newer.Cluster.Version, diff)
		}
	}
}

// The golden file shows the kubelet rollouts of a minor upgrade and of a patch upgrade.
func TestUpgradeOfKubelets(t *testing.T) {
	var got strings.Builder
	for _, from := range []plantest.Draft{plantest.Upgradable(35, 4), plantest.Upgradable(36, 1)} {
		w := plantest.Living(t, plantest.LoadDraft(t, from))
		p := plantest.CompileWith(t, plantest.LoadDraft(t, plantest.Upgradable(36, 3)), plantest.ModelCA())
		delta := p.Diff(w.Observe(p))
		fmt.Fprintf(&got, "# %s\n", delta.Upgrade.Title())
		for _, item := range delta.Items {
			if item.Step.Resource.ID() != layout.UnitID(plan.KubeletUnit) || item.Step.Host != "master-0" && item.Step.Host != "worker-0" {
				continue
			}
			r := item.Step.Rollout
			fmt.Fprintf(&got, "%s\n  before: %s\n  after: %s\n  drained: %q\n", item.Step.Host, plantest.DescribeChecks(plantest.ChecksOf(r.Before)), plantest.DescribeChecks(r.After), r.Evacuate)
			for _, d := range r.Drains {
				fmt.Fprintf(&got, "  left out by: %s on %s\n", d.Unit, d.Host)
			}
		}
		for _, phase := range delta.Phases() {
			fmt.Fprintf(&got, "phase: %s: %s\n", phase.Title, strings.Join(phase.Hosts, ", "))
		}
	}
	plantest.Golden(t, "testdata/kubelets.txt", []byte(got.String()))
}

// An apply was killed during an API server's update, so the load balancers still exclude that
// server. The next apply must first check that the server is healthy, and then add it back to the
// load balancers. Only then may it drain and update the next server.
func TestUpgradeReturnsDrainedServerToBalancers(t *testing.T) {
	t.Run("same endpoint", func(t *testing.T) { resumeUpgradeWithDrainedServer(t, false) })
	t.Run("a VIP is added", func(t *testing.T) { resumeUpgradeWithDrainedServer(t, true) })
}

func resumeUpgradeWithDrainedServer(t *testing.T, vip bool) {
	from, to := plantest.Upgradable(35, 4), plantest.Upgradable(36, 3)
	if vip {
		from.Balancers, to.Balancers, to.VIP = 3, 3, true
	}
	w, p := plantest.Living(t, plantest.LoadDraft(t, from)), plantest.CompileWith(t, plantest.LoadDraft(t, to), plantest.ModelCA())
	unit, pod := plan.NewStepID("master-0", layout.UnitID(layout.NginxUnit)), resource.StaticPod{Path: layout.ManifestPath(layout.APIServerPod)}.ID()
	var upstream resource.File
	for _, s := range p.Steps {
		if s.Rollout != nil && s.Resource.ID() == pod && s.Host == "master-1" {
			upstream = s.Rollout.Drains[0].File
			w.Write("master-0", upstream.Path, s.Rollout.Drains[0].Without, upstream.Own())
		}
	}
	for _, s := range p.Steps {
		// The killed apply wrote this manifest, but did not run the health check.
		if manifest, ok := s.Resource.(resource.StaticPod); ok && s.Host == "master-1" && s.Resource.ID() == pod {
			h, _ := p.Inventory.Host(s.Host)
			text, _ := manifest.Render(w.Facts(h, p.Queries(s.Host)))
			w.Write(s.Host, manifest.Path, []byte(text), manifest.Own())
			w.Start(s.Host, manifest.Name, true, plantest.Read(manifest.Inputs, manifest.Path))
		}
	}
	delta := p.Diff(w.Observe(p))
	nodes := delta.Graph()
	if left := plantest.Cycle(nodes); len(left) > 0 {
		t.Fatalf("these wait for each other: %v", left)
	}
	at := map[plan.StepID]int{}
	for i, n := range nodes {
		for _, item := range n.Items {
			at[item.Step.ID()] = i
		}
	}
	for _, c := range []struct{ then, first plan.StepID }{
		{unit, plan.NewStepID("master-1", pod)},
		{plan.NewStepID("master-0", pod), unit},
		{plan.NewStepID("master-2", pod), unit},
	} {
		if vip && c.then == unit {
			continue // a new VIP must be up first, and it needs the load balancer
		}
		if !plantest.Reaches(nodes, at[c.then], at[c.first]) {
			t.Errorf("%s does not wait for %s", c.then, c.first)
		}
	}
}
