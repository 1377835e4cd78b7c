package provision

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Crashes of the previous pod must not count as crashes of its replacement. After a rollback, the
// failed pod is still visible until the kubelet notices the restored manifest.
func TestCrashesOfThePreviousPod(t *testing.T) {
	p := resource.Process{Host: "shaolin", Pod: "kube-apiserver"}
	bad := processStatus{pod: "b", crashes: 7, trouble: "does not run: restarted 7 times"}
	found := map[resource.Process]processStatus{p: bad}
	before := processes{pod: map[resource.Process]string{p: "b"}}
	if err := crashLoop(found, before, turnCrashLimit); err != nil {
		t.Errorf("the pod before: %v", err)
	}
	for name, before := range map[string]processes{
		"another pod": {pod: map[resource.Process]string{p: "a"}}, "none before": {}, "whichever runs": {any: true, pod: before.pod},
	} {
		var crash *ProcessError
		if err := crashLoop(found, before, turnCrashLimit); !errors.As(err, &crash) || crash.Process != p {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRecreatedPod(t *testing.T) {
	before := processes{replaced: time.Now().Add(-time.Minute)}
	for name, c := range map[string]struct {
		status processStatus
		want   bool
	}{
		"started after the change":  {processStatus{identity: "a 2", age: time.Second}, true},
		"started before the change": {processStatus{identity: "a 1", age: time.Hour}, false},
		"not running":               {processStatus{}, false},
	} {
		if got := before.recreated(c.status); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// If a container that was already restarted stays down, it has crashed again and the kubelet is
// delaying its next restart. Its crash count must then be its restart count plus one.
func TestBackOffCounts(t *testing.T) {
	p, unit := resource.Process{Host: "shaolin", Pod: "kube-apiserver"}, resource.Process{Host: "shaolin", Unit: "etcd.service"}
	begin := time.Now()
	b := backOff{}
	var got []int
	for _, look := range []struct {
		at     time.Duration
		status processStatus
	}{
		// A pod that was never restarted is only slow to start, so no crash is added.
		{0, processStatus{pod: "a", crashes: 0}},
		{5 * time.Second, processStatus{pod: "a", crashes: 0}},
		// The pod was restarted once and is down. No crash is added during its first 3 seconds
		// down.
		{6 * time.Second, processStatus{pod: "a", crashes: 1}},
		{8 * time.Second, processStatus{pod: "a", crashes: 1}},
		{8500 * time.Millisecond, processStatus{pod: "a", crashes: 1}},
		// The pod has now been down for 3 seconds, so it counts as having crashed again.
		{9 * time.Second, processStatus{pod: "a", crashes: 1}},
		// The pod is running, which resets the measured downtime.
		{10 * time.Second, processStatus{pod: "a", crashes: 1, identity: "a 1"}},
		{11 * time.Second, processStatus{pod: "a", crashes: 1}},
		// A new pod replaces the old one, which also resets the measured downtime.
		{13 * time.Second, processStatus{pod: "b", crashes: 1}},
		{15 * time.Second, processStatus{pod: "b", crashes: 1}},
	} {
		statuses := map[resource.Process]processStatus{p: look.status, unit: {crashes: 1}}
		counted := b.counts(statuses, begin.Add(look.at))
		got = append(got, counted[p].crashes)
		if counted[unit].crashes != 1 {
			t.Errorf("at %s a unit has crashed %d times", look.at, counted[unit].crashes)
		}
	}
	if diff := cmp.Diff([]int{0, 0, 1, 1, 1, 2, 1, 1, 1, 1}, got); diff != "" {
		t.Errorf("crashes (-want +got):\n%s", diff)
	}
}

// If a process is only checked and not changed, its health check fails only on a new crash. Earlier
// crashes are ignored.
func TestCrashesBeforeVerification(t *testing.T) {
	p := resource.Process{Host: "emei", Pod: "kube-scheduler"}
	runs := func(crashes int) map[resource.Process]processStatus {
		return map[resource.Process]processStatus{p: {pod: "a", identity: "a 1", crashes: crashes, trouble: "running, but unstable: restarted 2 times"}}
	}
	waits := func(crashes int) map[resource.Process]processStatus {
		return map[resource.Process]processStatus{p: {pod: "a", crashes: crashes, trouble: "does not run: restarted 2 times"}}
	}
	for _, c := range []struct {
		name       string
		first, now map[resource.Process]processStatus
		hopeless   bool
	}{
		{"it runs on", runs(2), runs(2), false},
		{"it crashed once more", runs(2), runs(3), true},
		// The count rises only because backOff adds the crash that had already happened. The check
		// must not treat that as a new crash.
		{"it waits to be started again", waits(3), waits(3 + 1), false},
		{"it was started again, and crashed", waits(3), waits(4 + 1), true},
		{"it never crashed", map[resource.Process]processStatus{p: {pod: "a", identity: "a 1"}}, runs(1), false},
	} {
		if err := crashLoop(c.now, anyProcesses, newCrashLimit(c.first)); (err != nil) != c.hopeless {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// A wait ends early if a watched process has failed permanently, and the error includes the host's
// diagnosis.
func TestWaitingEndsWithAProgram(t *testing.T) {
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	dead := resource.Process{Host: "wudang", Unit: "kubelet.service"}
	f.hosts["wudang"].program(t, "systemctl", "printf 'LoadState=loaded\\nActiveState=failed\\nSubState=failed\\nResult=exit-code\\nExecMainCode=1\\nExecMainStatus=78\\nNRestarts=2\\n'\n")
	f.hosts["wudang"].program(t, "journalctl", "echo 'too many open files'\n")
	closed := httptest.NewServer(http.NotFoundHandler())
	closed.Close()
	gate := resource.Gate{
		Check:   resource.Check{Kind: resource.CheckHealthz, Host: "shaolin", URL: closed.URL},
		Watches: []resource.Process{dead},
	}
	checks := clusterChecks{Executor: f.executor()}
	silent := func(string) {}
	for name, wait := range map[string]func(context.Context) error{
		"a gate": func(ctx context.Context) error { return checks.gate(ctx, gate, silent) },
		"before a member's rolling update": func(ctx context.Context) error {
			return checks.waitBeforeChange(ctx, plan.Rollout{Before: []resource.Gate{gate}}, silent)
		},
		"a static pod whose kubelet is dead": func(ctx context.Context) error {
			_, err := checks.waitAfterChange(ctx, plan.Rollout{After: []resource.Check{{Kind: resource.CheckProcess, Process: resource.Process{Host: "wudang", Pod: "kube-apiserver"}}}}, processes{}, silent)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			var told *ProcessError
			if err := wait(ctx); ctx.Err() != nil || !errors.As(err, &told) || told.Process != dead || !strings.Contains(err.Error(), "too many open files") {
				t.Errorf("%v; %v", err, ctx.Err())
			}
		})
	}
}

// A process may still recover if it has crashed only once, or if this run will change it. The wait
// then continues until the timeout, and the error names the process.
func TestWaitingInVainNamesTheProgram(t *testing.T) {
	kubelet := resource.Process{Host: "wudang", Unit: "kubelet.service"}
	for _, c := range []struct {
		state   string
		changes bool
	}{
		{"activating\\nSubState=auto-restart", false},
		{"failed\\nSubState=failed", true},
	} {
		f := newFleet(t, fleet.Options{}, "wudang")
		f.hosts["wudang"].program(t, "systemctl", "printf 'LoadState=loaded\\nActiveState="+c.state+"\\nResult=exit-code\\nExecMainCode=1\\nExecMainStatus=78\\nNRestarts=1\\n'\n")
		f.hosts["wudang"].program(t, "journalctl", "echo 'no such flag'\n")
		checks := clusterChecks{Executor: f.executor()}
		checks.delta = &plan.Delta{}
		if c.changes {
			f.step("wudang", resource.Unit{Name: kubelet.Unit})
			checks.delta = f.everything(t)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		refused := errors.New("connection refused")
		err := checks.await(ctx, newWatch(checks, []resource.Process{kubelet}).toleratingChanged(), func(string) {}, func(context.Context) error { return refused })
		var told *ProcessError
		if !errors.Is(err, refused) || !errors.As(err, &told) || !strings.Contains(err.Error(), "no such flag") || ctx.Err() == nil {
			t.Errorf("%s: %v; %v", c.state, err, ctx.Err())
		}
	}
}
