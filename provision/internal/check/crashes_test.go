package check

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/resource"
)

// Crashes of the previous pod must not count as crashes of its replacement. After a rollback, the
// failed pod is still visible until the kubelet notices the restored manifest.
func TestCrashesOfThePreviousPod(t *testing.T) {
	p := resource.Process{Host: "shaolin", Pod: "kube-apiserver"}
	bad := processStatus{pod: "b", crashes: 7, trouble: "does not run: restarted 7 times"}
	found := map[resource.Process]processStatus{p: bad}
	before := Processes{pod: map[resource.Process]string{p: "b"}}
	if err := crashLoop(found, before, turnCrashLimit); err != nil {
		t.Errorf("the pod before: %v", err)
	}
	for name, before := range map[string]Processes{
		"another pod": {pod: map[resource.Process]string{p: "a"}}, "none before": {}, "whichever runs": {Any: true, pod: before.pod},
	} {
		var crash *ProcessError
		if err := crashLoop(found, before, turnCrashLimit); !errors.As(err, &crash) || crash.Process != p {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRecreatedPod(t *testing.T) {
	before := Processes{Replaced: time.Now().Add(-time.Minute)}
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
		if err := crashLoop(c.now, AnyProcesses, newCrashLimit(c.first)); (err != nil) != c.hopeless {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// An API server that crashed while etcd was down gets its pending restart, and may crash once more.
func TestWaitAfterEarlierCrashes(t *testing.T) {
	p := resource.Process{Host: "emei", Pod: "kube-apiserver"}
	for earlier := range 2 * gateCrashes {
		for restarts, fails := range map[int]bool{1: false, 2: false, gateCrashes: true} {
			found := map[resource.Process]processStatus{p: {pod: "a", identity: "a 1", crashes: earlier + restarts, trouble: "running, but unstable"}}
			err := crashLoop(found, AnyProcesses, func(resource.Process) int { return ignoredCrashes(earlier) + gateCrashes })
			if (err != nil) != fails {
				t.Errorf("%d restarts before the wait and %d during it: %v", earlier, restarts, err)
			}
		}
	}
}
