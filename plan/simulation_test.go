package plan_test

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// collectLess makes garbage collections rarer during one test. A simulation allocates a lot and
// keeps little, so by default the collector would run every few megabytes.
func collectLess(t *testing.T) {
	before := debug.SetGCPercent(800)
	t.Cleanup(func() { debug.SetGCPercent(before) })
}

// TestSimulation installs a random inventory on simulated hosts, and then applies a random change
// to it while it injects faults. It checks these guarantees:
//   - kinstall never causes a loss of quorum.
//   - Rolling updates respect their batch size.
//   - No change is recorded in a state file before it has passed a health check.
//   - In the end, the hosts match the inventory, or the change is rolled back.
func TestSimulation(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	collectLess(t)
	plantest.Seeded(t)
	rapid.Check(t, func(rt *rapid.T) {
		a := plantest.ModelCA()
		first := plantest.DrawDraft(rt)
		w := plantest.NewWorld(t, a)
		p := plantest.CompileWith(t, plantest.LoadDraft(t, first), a)
		if rapid.IntRange(0, 3).Draw(rt, "the installation is interrupted") == 0 {
			r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
			r.Sorted = true
			r.Faults = map[int]string{rapid.IntRange(1, 600).Draw(rt, "moment"): rapid.SampledFrom([]string{plantest.Crash, plantest.LostBefore, plantest.LostAfter, plantest.PowerCut}).Draw(rt, "fault")}
			r.Execute()
			rt.Logf("interrupted: %v", r.Failed)
			w.RestorePower()
		}
		r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
		r.Sorted = true
		r.Execute()
		if len(r.Failed) > 0 {
			rt.Fatalf("installation: %v", r.Failed)
		}
		if again := plantest.Changes(w.Diff(rt, p)); len(again) > 0 {
			rt.Fatalf("after the installation: %s", strings.Join(again, "\n"))
		}

		second := first.Mutate(rt)
		if rapid.IntRange(0, 2).Draw(rt, "a bad flag") == 0 {
			second.Bad = rapid.SampledFrom(plantest.Flagged).Draw(rt, "of")
		}
		next := plantest.CompileWith(t, plantest.LoadDraft(t, second), a)
		moved := second.Members != nil
		if moved && second.Bad == "etcd" {
			// Don't give etcd a bad flag while a member moves, because the joining host has no
			// previous files to roll back to.
			second.Bad = ""
			next = plantest.CompileWith(t, plantest.LoadDraft(t, second), a)
		}
		w.Upset(rt, !moved, second.Bad != "etcd")
		for range rapid.IntRange(0, 2).Draw(rt, "runs with faults") {
			if !w.Refused(next) {
				w.Apply(rt, next, true)
			}
			w.RestorePower()
		}
		w.Calm()
		w.Converge(rt, next, second.Bad)
		if second.Bad != "" {
			second.Bad = ""
			w.Converge(rt, plantest.CompileWith(t, plantest.LoadDraft(t, second), a), "")
		}
	})
}

// A single apply installs each example inventory completely, in whatever valid order its steps run.
// The end-to-end tests check the same on real machines.
func TestSimulatedExamples(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	collectLess(t)
	plantest.Seeded(t)
	// Each random case installs many hosts and is slow. By default, run only a few cases.
	plantest.UnlessSaid(t, "rapid.checks", "5")
	a := plantest.ModelCA()
	for _, pattern := range []string{"../inventories/*.hcl", "../inventories/*/*.hcl"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("no examples at %s: %v", pattern, err)
		}
		for _, file := range files {
			name := strings.TrimSuffix(strings.TrimPrefix(file, "../inventories/"), ".hcl")
			if strings.HasSuffix(name, ".lock") { // skip a lock file that a run of the example has created
				continue
			}
			t.Run(name, func(t *testing.T) {
				p := plantest.CompileWith(t, plantest.Load(t, name), a)
				rapid.Check(t, func(rt *rapid.T) {
					w := plantest.NewWorld(t, a)
					r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
					r.Execute()
					if left := plantest.Changes(w.Diff(rt, p)); len(r.Failed) > 0 || len(left) > 0 {
						rt.Fatalf("failed: %v; left: %v", r.Failed, left)
					}
				})
			})
		}
	}
}

// The next run finishes an installation that was interrupted at any point.
func TestSimulatedInterruptions(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	collectLess(t)
	plantest.Seeded(t)
	a := plantest.ModelCA()
	for _, engine := range []string{"containerd", "docker"} {
		d := plantest.Draft{Masters: 1, Workers: 1, Runtime: engine, Network: "\"routes\" {}", Balancers: 1}
		p := plantest.CompileWith(t, plantest.LoadDraft(t, d), a)
		rapid.Check(t, func(rt *rapid.T) {
			w := plantest.NewWorld(t, a)
			r := plantest.NewSimRun(rt, w, w.Diff(rt, p))
			r.Sorted = true
			r.Faults = map[int]string{rapid.IntRange(1, 350).Draw(rt, "moment"): plantest.Crash}
			r.Execute()
			r = plantest.NewSimRun(rt, w, w.Diff(rt, p))
			r.Sorted = true
			r.Execute()
			if left := plantest.Changes(w.Diff(rt, p)); len(r.Failed) > 0 || len(left) > 0 {
				rt.Fatalf("the next run: %v; left: %v", r.Failed, left)
			}
		})
	}
}

// If a runtime fails to start with a proxy, all its proxy drop-ins are rolled back.
func TestProxyIsRolledBack(t *testing.T) {
	plantest.Seeded(t)
	plantest.UnlessSaid(t, "rapid.checks", "2")
	for _, runtime := range []string{"containerd", "docker"} {
		a, d := plantest.ModelCA(), plantest.Draft{Masters: 1, Runtime: runtime, Network: `"routes" {}`}
		before := plantest.CompileWith(t, plantest.LoadDraft(t, d), a)
		d.Proxy = "http://proxy.example.com:3128"
		after := plantest.CompileWith(t, plantest.LoadDraft(t, d), a)
		rapid.Check(t, func(rt *rapid.T) {
			w := plantest.NewWorld(t, a)
			plantest.NewSimRun(rt, w, w.Diff(rt, before)).Execute()
			process := w.Hosts["master-0"].Processes[runtime+".service"]
			process.Only = process.Loaded
			r := plantest.NewSimRun(rt, w, w.Diff(rt, after))
			r.Execute()
			left := slices.DeleteFunc(plantest.Changes(w.Diff(rt, before)), func(change string) bool { return !strings.Contains(change, "proxy.conf") })
			if len(r.Failed) == 0 || len(left) > 0 {
				rt.Fatalf("failed: %v; left: %v", r.Failed, left)
			}
		})
	}
}

// Several services read the same CA file. Its repair must not block a change of only one of them.
func TestDriftOfSharedFilesWithAChange(t *testing.T) {
	plantest.Seeded(t)
	plantest.UnlessSaid(t, "rapid.checks", "1")
	for _, component := range plantest.Flagged {
		rapid.Check(t, func(rt *rapid.T) {
			w, d := plantest.SimulatedCluster(t, rt)
			for name, host := range w.Hosts {
				for _, path := range keys.TrustFiles {
					if file := host.Files[path]; file.Exists {
						w.Write(name, path, append(slices.Clone(file.Content), '\n'), resource.AuthorityFile{}.Own())
					}
				}
			}
			d.Args[component] = "2"
			w.Converge(rt, plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA()), "")
		})
	}
}
