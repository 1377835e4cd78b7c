package provision

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// crashLoop returns an error if a process has failed permanently: systemd has stopped restarting
// it, or it has reached its crash limit. Pods from before the change are ignored.
func crashLoop(found map[resource.Process]processStatus, before processes, crashes func(resource.Process) int) error {
	for _, p := range sortedProcesses(found) {
		s := found[p]
		if before.previous(p, s) {
			continue
		}
		if s.failed || s.trouble != "" && s.crashes >= crashes(p) {
			return &ProcessError{Process: p, Trouble: s.trouble, Log: s.log, hint: s.hint}
		}
	}
	return nil
}

// turnCrashLimit is the crash limit during a member's rolling update. One crash is tolerated, because
// another process that starts at the same time may cause it. The kubelet delays each further
// restart; see backOff.
func turnCrashLimit(resource.Process) int { return 2 }

// newCrashLimit returns the crash limit for members that are checked but not changed. Earlier
// crashes don't count, because their cause, such as a restarting API server, may be gone. The limit
// is the current crash count plus one. For a member that is waiting to be restarted, it is the
// count plus two, because backOff adds a crash.
func newCrashLimit(first map[resource.Process]processStatus) func(resource.Process) int {
	return func(p resource.Process) int {
		s, more := first[p], 1
		if s.identity == "" {
			more = 2
		}
		return max(turnCrashLimit(p), s.crashes+more)
	}
}

// backOff detects static pods that are in restart back-off after a second crash. The kubelet
// restarts a container immediately after the first crash, and then waits 10, 20, 40 … seconds.
// Earlier crashes of the same manifest count too. If a restarted pod stays down for longer than a
// normal start takes, it has therefore crashed again.
type backOff map[resource.Process]struct {
	since    time.Time
	pod      string
	restarts int
}

// counts returns a copy of the statuses. For each pod in back-off, it adds one crash, because the
// pod's restart count does not include the latest crash yet.
func (b backOff) counts(found map[resource.Process]processStatus, now time.Time) map[resource.Process]processStatus {
	counted := map[resource.Process]processStatus{}
	for p, s := range found {
		last, known := b[p]
		switch {
		case p.Pod == "" || s.identity != "" || s.crashes == 0:
			delete(b, p)
		case !known || last.pod != s.pod || last.restarts != s.crashes:
			last.since, last.pod, last.restarts = now, s.pod, s.crashes
			b[p] = last
		case now.Sub(last.since) >= minUptime:
			s.crashes++
		}
		counted[p] = s
	}
	return counted
}

const (
	// gateCrashes is the crash limit while a step waits for a condition (a gate). A process may
	// crash because one of its dependencies is still starting.
	gateCrashes = 5
	// watchInterval is the polling interval of a watch.
	watchInterval = 3 * time.Second
)

// watch polls processes while a step waits for them, to detect crash loops early.
type watch struct {
	checks    clusterChecks
	byHost    map[string][]resource.Process
	first     map[resource.Process]int // crash count at the first poll
	next      time.Time                // time of the next poll
	trouble   *ProcessError            // a process that was down at the last poll
	tolerated map[resource.Process]bool
}

// toleratingChanged exempts the processes that this run changes from the crash limit. The watch
// still reports their status.
func (w *watch) toleratingChanged() *watch {
	if len(w.byHost) > 0 { // changedProcesses scans the whole delta, so skip it if nothing is watched
		w.tolerated = w.checks.changedProcesses()
	}
	return w
}

// poll returns an error if a watched process has failed permanently. Between polls it returns nil.
func (w *watch) poll(ctx context.Context) error {
	if time.Now().Before(w.next) || ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	w.next = time.Now().Add(watchInterval)
	before := w.trouble
	w.trouble = nil
	for _, host := range slices.Sorted(maps.Keys(w.byHost)) {
		found, err := w.checks.processStatuses(ctx, host, w.byHost[host])
		if ctx.Err() != nil { // timed out: keep the previous result
			w.trouble = cmp.Or(w.trouble, before)
			return nil
		}
		if err != nil {
			continue // an unreachable host is no evidence of a crash
		}
		for _, p := range sortedProcesses(found) {
			s := found[p]
			if _, known := w.first[p]; !known {
				// A pod's crash count starts when its manifest is written. A unit's crash count
				// starts when the unit is started. Usually both happened in this run, so all
				// crashes count.
				w.first[p] = 0
				if s.crashes >= gateCrashes {
					w.first[p] = s.crashes - 1
				}
			}
			if w.trouble == nil && s.identity == "" && s.trouble != "" {
				w.trouble = &ProcessError{Process: p, Trouble: s.trouble, Log: s.log, hint: s.hint}
			}
		}
		maps.DeleteFunc(found, func(p resource.Process, _ processStatus) bool { return w.tolerated[p] })
		if err := crashLoop(found, anyProcesses, func(p resource.Process) int { return w.first[p] + gateCrashes }); err != nil {
			return err
		}
	}
	return nil
}

func newWatch(e clusterChecks, watched []resource.Process) *watch {
	w := &watch{checks: e, byHost: map[string][]resource.Process{}, first: map[resource.Process]int{}, next: time.Now().Add(watchInterval)}
	for _, p := range watched {
		w.byHost[p.Host] = append(w.byHost[p.Host], p)
	}
	return w
}

// changedProcesses returns the processes that this run changes. The change may fix them.
func (e clusterChecks) changedProcesses() map[resource.Process]bool {
	changed := map[resource.Process]bool{}
	if e.delta == nil {
		return changed
	}
	for _, item := range e.delta.Items {
		if p, ok := processOf(item); ok && item.Change.Changes() {
			changed[p] = true
		}
	}
	return changed
}

// kubeletsOf returns the kubelets that must be running to start the given static pods.
func kubeletsOf(byHost map[string][]resource.Process) []resource.Process {
	var kubelets []resource.Process
	for host, processes := range byHost {
		if slices.ContainsFunc(processes, func(p resource.Process) bool { return p.Pod != "" }) {
			kubelets = append(kubelets, resource.Process{Host: host, Unit: plan.KubeletUnit})
		}
	}
	return kubelets
}
