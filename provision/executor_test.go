package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// The function named returns a dummy resource with the given name, for tests that only check when a
// step runs. Steps for this resource are never batched.
func named(name string) resource.PodMTU { return resource.PodMTU{Bridge: "/test/" + name} }

// fakeHosts are hosts whose scripts are simulated by the test.
type fakeHosts struct {
	mu    sync.Mutex
	order []string // names of the steps, in the order in which they started

	fail  map[string]string        // error output of the steps that fail
	hold  map[string]chan struct{} // a step listed here waits until its channel is closed
	free  []func()                 // releases the blocked steps
	began map[string]chan struct{} // closed when a step begins

	active, peak map[string]int // current and highest number of concurrent steps, by host
}

func fakes(f *testFleet) *fakeHosts {
	s := &fakeHosts{fail: map[string]string{}, hold: map[string]chan struct{}{}, began: map[string]chan struct{}{}, active: map[string]int{}, peak: map[string]int{}}
	for name, h := range f.hosts {
		h.answer = func(script string, _, stderr io.Writer) (int, bool) { return s.run(name, script, stderr), true }
	}
	return s
}

// block makes a step wait until the returned function is called. The returned channel is closed
// when the step starts.
func (s *fakeHosts) block(name string) (began <-chan struct{}, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hold[name], s.began[name] = make(chan struct{}), make(chan struct{})
	held := s.hold[name]
	release = sync.OnceFunc(func() { close(held) })
	s.free = append(s.free, release)
	return s.began[name], release
}

// The method holds returns the release functions of all blocked steps.
func (s *fakeHosts) holds() []func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.free)
}

func (s *fakeHosts) run(host, script string, stderr io.Writer) int {
	_, rest, found := strings.Cut(script, "'/test/")
	if !found {
		return 0
	}
	name, _, _ := strings.Cut(rest, "'")
	s.mu.Lock()
	s.order = append(s.order, name)
	s.active[host]++
	s.peak[host] = max(s.peak[host], s.active[host])
	hold, began, failure := s.hold[name], s.began[name], s.fail[name]
	if began != nil {
		close(began)
	}
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.active[host]--
		s.mu.Unlock()
	}()
	if hold != nil {
		<-hold
	}
	if failure != "" {
		fmt.Fprintln(stderr, failure)
		return 7
	}
	return 0
}

// The method most returns the peak number of concurrent steps on a host.
func (s *fakeHosts) most(host string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peak[host]
}

func (s *fakeHosts) begun() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.order)
}

func TestApplyKeepsTheOrderOfEdges(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	s := fakes(f)
	// Add the steps in reverse order, so that only their dependencies can produce the right order.
	d := plan.NewStepID("shaolin", named("d").ID())
	c := plan.NewStepID("wudang", named("c").ID())
	b := plan.NewStepID("shaolin", named("b").ID())
	a := plan.NewStepID("shaolin", named("a").ID())
	f.step("wudang", named("e"), d, c)
	f.step("shaolin", named("d"), b)
	f.step("wudang", named("c"), a)
	f.step("shaolin", named("b"), a)
	f.step("shaolin", named("a"))
	report := f.mustApply(t, f.everything(t))
	place := map[string]int{}
	for i, name := range s.begun() {
		place[name] = i
	}
	for _, edge := range []string{"ab", "ac", "bd", "de", "ce"} {
		if place[edge[:1]] >= place[edge[1:]] {
			t.Errorf("%s did not come before %s: %v", edge[:1], edge[1:], s.begun())
		}
	}
	if report.Count(Finished) != 5 || len(report.Results) != 5 || report.Elapsed <= 0 {
		t.Errorf("report: %+v", report)
	}
}

func TestApplyRunsIndependentStepsInParallelButNotTooMany(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	s := fakes(f)
	const steps = 3 * stepsPerHost
	var releases []func()
	for i := range steps {
		name := fmt.Sprintf("s%02d", i)
		_, release := s.block(name)
		releases = append(releases, release)
		f.step("shaolin", named(name))
	}
	go func() {
		// Wait until the host runs its maximum number of steps. If that never happens, the test
		// times out.
		for s.most("shaolin") < stepsPerHost {
			runtime.Gosched()
		}
		for _, release := range releases {
			release()
		}
	}()
	f.mustApply(t, f.everything(t))
	if peak := s.most("shaolin"); peak != stepsPerHost {
		t.Errorf("%d steps ran at a time on one host, not %d", peak, stepsPerHost)
	}
}

func TestApplyContinuesAfterAFailure(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	s := fakes(f)
	s.fail["bad"] = "no such device"
	bad := f.step("shaolin", named("bad"))
	after := f.step("shaolin", named("after-bad"), bad)
	further := f.step("wudang", named("further"), after)
	free := f.step("wudang", named("free"))
	freeAfter := f.step("shaolin", named("free-after"), free)
	var events []EventKind
	e := f.executor()
	e.Notify = func(event Event) {
		if event.Item.Step.ID() == bad {
			events = append(events, event.Kind)
		}
	}
	report, err := e.Apply(t.Context(), f.everything(t))

	want := map[plan.StepID]EventKind{bad: Failed, after: Skipped, further: Skipped, free: Finished, freeAfter: Finished}
	if diff := cmp.Diff(want, outcomes(report)); diff != "" {
		t.Errorf("what became of the steps (-want +got):\n%s", diff)
	}
	if slices.Contains(s.begun(), "after-bad") || slices.Contains(s.begun(), "further") {
		t.Errorf("a step ran though what it depends on failed: %v", s.begun())
	}
	var failed *FailedError
	if !errors.As(err, &failed) || failed.Failed != 1 || failed.Skipped != 2 {
		t.Fatalf("Apply: %v", err)
	}
	var exit *ssh.ExitError
	if !errors.As(err, &exit) || exit.ExitCode != 7 || exit.Host != "shaolin" || exit.Command != "create podmtu:/test/bad" || string(exit.Stderr) != "no such device\n" {
		t.Errorf("the error does not carry the failed command: %+v", exit)
	}
	// The error names the host and the step only once.
	if got, want := failed.First.Error(), "shaolin: create podmtu:/test/bad: exit code 7: no such device"; got != want {
		t.Errorf("error:\n got %s\nwant %s", got, want)
	}
	if diff := cmp.Diff([]EventKind{Started, Failed}, events); diff != "" {
		t.Errorf("events of the failed step (-want +got):\n%s", diff)
	}
}

func TestApplyInterrupted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	s := fakes(f)
	began, release := s.block("slow")
	slow := f.step("shaolin", named("slow"))
	next := f.step("shaolin", named("next"), slow)
	// Add more steps than can run at once. The queued steps must never start.
	var running []<-chan struct{}
	for i := range 2 * stepsPerHost {
		name := fmt.Sprintf("w%d", i)
		b, r := s.block(name)
		defer r()
		running = append(running, b)
		f.step("wudang", named(name))
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-began
		for started := 0; started < stepsPerHost; {
			started = 0
			for _, b := range running {
				select {
				case <-b:
					started++
				default:
				}
			}
			runtime.Gosched()
		}
		cancel()
		release()
		for _, hold := range s.holds() {
			hold()
		}
	}()
	report, err := f.executor().Apply(ctx, f.everything(t))
	if !errors.Is(err, ErrInterrupted) || !report.Interrupted {
		t.Errorf("Apply: %v, interrupted %v", err, report.Interrupted)
	}
	got := outcomes(report)
	if got[slow] != Finished {
		t.Errorf("the step under way was not finished: %s", got[slow])
	}
	if got[next] != Skipped || slices.Contains(s.begun(), "next") {
		t.Errorf("a step began after the interrupt: %v", s.begun())
	}
	if n := len(s.begun()); n != 1+stepsPerHost {
		t.Errorf("%d steps began: %v", n, s.begun())
	}
	if len(report.Results) != len(f.steps) {
		t.Errorf("%d of %d steps are in the report", len(report.Results), len(f.steps))
	}
}

func TestApplyBeforeAnythingBegan(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	s := fakes(f)
	f.step("shaolin", named("a"))
	delta := f.everything(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	before := len(f.hosts["shaolin"].ran())
	report, err := f.executor().Apply(ctx, delta)
	if !errors.Is(err, ErrInterrupted) || report.Count(Skipped) != 1 || len(s.begun()) != 0 || len(f.hosts["shaolin"].ran()) != before {
		t.Errorf("Apply: %v, %+v, ran %v", err, report, s.begun())
	}
}

// A step is skipped if it depends on a step that is missing from the delta, such as a step of an
// unreachable host.
func TestApplySkipsDependentsOfAnAbsentStep(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	fakes(f)
	orphaned := f.step("shaolin", named("orphaned"), plan.NewStepID("wudang", named("elsewhere").ID()))
	free := f.step("shaolin", named("free"))
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	if diff := cmp.Diff(map[plan.StepID]EventKind{orphaned: Skipped, free: Finished}, outcomes(report)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if err == nil {
		t.Error("a step that was not carried out is no success")
	}
}

func TestApplyRefuses(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	s := fakes(f)
	a, b := plan.NewStepID("shaolin", named("a").ID()), plan.NewStepID("shaolin", named("b").ID())
	f.step("shaolin", named("a"), b)
	f.step("shaolin", named("b"), a)
	delta := f.everything(t)
	if _, err := f.executor().Apply(t.Context(), delta); err == nil || !strings.Contains(err.Error(), "cycle") {
		t.Errorf("a graph with a cycle: %v", err)
	}
	delta.Problems = []plan.Problem{{Host: "shaolin", Summary: "no space"}}
	if _, err := f.executor().Apply(t.Context(), delta); err == nil || !strings.Contains(err.Error(), "1 problem") {
		t.Errorf("a delta with a problem: %v", err)
	}
	if len(s.begun()) > 0 {
		t.Errorf("ran %v", s.begun())
	}
}

// Apply writes the state file once at the end, and not after each step. It makes additional writes
// only for records that must survive a crash.
func TestApplyWritesStateOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	for i := range 10 {
		f.step("shaolin", resource.Directory{Path: h.path(fmt.Sprintf("/etc/d%d", i)), Ownership: byRoot(0o755)})
	}
	f.mustApply(t, f.survey(t))
	written := 0
	for _, script := range h.ran() {
		if strings.Contains(script, fact.StatePath+"'") && strings.Contains(script, "mv -fT") {
			written++
		}
	}
	if written != 1 {
		t.Errorf("the state was written %d times for 10 directories", written)
	}
	state := h.stateFile(t)
	if state.Cluster != "wuxia" || len(state.Resources) != 10 {
		t.Errorf("state: %+v", state)
	}
	if delta := f.survey(t); len(changes(delta)) != 0 {
		t.Errorf("the second plan changes %v", changes(delta))
	}
}

// Even if the delta has no changes, Apply records the resources that are already in the desired
// state as managed.
func TestApplyWithoutChanges(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	// /etc already exists, although kinstall did not create it.
	f.step("shaolin", resource.Directory{Path: h.path("/etc"), Ownership: byRoot(0o755)})
	delta := f.survey(t)
	if n := len(changes(delta)); n != 0 {
		t.Fatalf("%d changes", n)
	}
	before := len(h.ran())
	f.mustApply(t, delta)
	if n := len(h.ran()) - before; n != 2 { // one script saves the originals, one writes the state
		t.Errorf("adoption took %d execs", n)
	}
	if h.stateFile(t).Resources["directory:"+h.path("/etc")] == nil {
		t.Errorf("the directory is not in the state: %+v", h.stateFile(t))
	}

	f.reconnect(t, fleet.Options{})
	delta = f.survey(t)
	before = len(h.ran())
	f.mustApply(t, delta)
	if n := len(h.ran()) - before; n != 0 {
		t.Errorf("adoption of what is adopted took %d execs", n)
	}

	// Apply also drops the records of resources that were removed from the inventory and need no
	// cleanup.
	f.steps = nil
	f.step("shaolin", resource.Directory{Path: h.path("/run"), Ownership: byRoot(0o755)})
	f.reconnect(t, fleet.Options{})
	f.mustApply(t, f.survey(t))
	resources := h.stateFile(t).Resources
	if resources["directory:"+h.path("/etc")] != nil || len(resources) != 1 {
		t.Errorf("state: %+v", resources)
	}
}

// An apply that makes changes also records the unchanged resources as managed.
func TestApplyAdopts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	f.step("shaolin", resource.Directory{Path: h.path("/etc"), Ownership: byRoot(0o755)})
	f.step("shaolin", resource.Directory{Path: h.path("/etc/new"), Ownership: byRoot(0o755)})
	f.mustApply(t, f.survey(t))
	if n := len(h.stateFile(t).Resources); n != 2 {
		t.Errorf("%d resources in the state", n)
	}
}

// Keys in etcd can't be deleted if the inventory has no etcd member left. Apply then only removes
// the keys from the host's state file.
func TestEtcdKeyRecordsAreDroppedWithoutMembers(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	f.step("shaolin", resource.Directory{Path: h.path("/etc"), Ownership: byRoot(0o755)})
	f.mustApply(t, f.survey(t))
	state := h.stateFile(t)
	keys := resource.NewID("etcd", "/coreos.com/network/")
	state.Resources[string(keys)] = &fact.Record{Digest: "written"}
	h.file(t, fact.StatePath, string(state.Format()))
	f.reconnect(t, fleet.Options{})
	delta := f.survey(t)
	if diff := cmp.Diff(map[plan.StepID]resource.Action{plan.NewStepID(plan.Cluster, keys): resource.Delete}, changes(delta)); diff != "" {
		t.Errorf("changes (-want +got):\n%s", diff)
	}
	f.mustApply(t, delta)
	if resources := h.stateFile(t).Resources; len(resources) != 1 {
		t.Errorf("state: %+v", resources)
	}
}

// The step with the longest chain of dependents starts first.
func TestApplyBeginsWithTheLongestChain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{Parallelism: 1}, "shaolin")
	s := fakes(f)
	f.step("shaolin", named("single"))
	a := f.step("shaolin", named("short-1"))
	f.step("shaolin", named("short-2"), a)
	a = f.step("shaolin", named("long-1"))
	a = f.step("shaolin", named("long-2"), a)
	f.step("shaolin", named("long-3"), a)
	f.mustApply(t, f.everything(t))
	if diff := cmp.Diff([]string{"long-1", "short-1", "long-2", "single", "short-2", "long-3"}, s.begun()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// A released lock does not count as lost, and can be taken again.
func TestLock(t *testing.T) {
	t.Parallel()
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang")
	free, err := f.Lock(t.Context(), []string{"shaolin", "wudang"}, "first")
	if err != nil {
		t.Fatal(err)
	}
	other := fleet.New(f.inventory, f.authorities, fleet.Options{})
	defer other.Close()
	_, err = other.Lock(t.Context(), []string{"wudang"}, "second")
	var locked *ssh.LockedError
	if !errors.As(err, &locked) || locked.Host != "wudang" || !strings.HasPrefix(locked.Holder, "first by ") {
		t.Errorf("the second lock: %v", err)
	}
	ctx, stop := f.WhileLocked(t.Context())
	defer stop()
	free()
	free()
	if ctx.Err() != nil {
		t.Error("a released lock counts as lost")
	}
	free, err = other.Lock(t.Context(), []string{"shaolin", "wudang"}, "third")
	if err != nil {
		t.Fatal(err)
	}
	free()
}
