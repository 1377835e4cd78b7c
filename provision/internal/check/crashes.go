package check

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// crashLoop returns an error if a process has failed permanently. That is the case if systemd has
// stopped restarting the process, or if the process has crashed as often as the given limit
// function allows. A static pod from before the change is ignored, because the kubelet is about to
// replace it.
func crashLoop(found map[resource.Process]processStatus, before Processes, crashes func(resource.Process) int) error {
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

// turnCrashLimit returns the number of crashes after which a process counts as failed during a
// rolling update. The first crash is tolerated, because another process that starts at the same
// time may cause it. Waiting for more crashes would be slow, because the kubelet delays each
// further restart; see backOff.
func turnCrashLimit(resource.Process) int { return 2 }

// newCrashLimit returns a crash limit function that ignores past crashes. It is for processes that
// are checked but not changed. The cause of their past crashes, such as a restarting API server,
// may be gone.
//
// The limit for a running process is its current crash count plus one, so its next crash is a
// failure. The limit for a process that is waiting to be restarted is its count plus two, because
// backOff will add the crash that has already happened. No limit is lower than turnCrashLimit.
func newCrashLimit(first map[resource.Process]processStatus) func(resource.Process) int {
	return func(p resource.Process) int {
		s, more := first[p], 1
		if s.identity == "" {
			more = 2
		}
		return max(turnCrashLimit(p), s.crashes+more)
	}
}

// backOff detects static pods that have crashed again, although their restart count does not show
// it yet. The kubelet restarts a container immediately after its first crash, but waits 10, 20, 40
// … seconds after later crashes, and the restart count only grows at the restart. Earlier crashes
// with the same manifest lengthen the wait too.
//
// If a pod that was already restarted stays down for longer than a normal start takes, it has
// therefore crashed again. For each such pod, the map stores the time at which the pod was first
// seen down.
type backOff map[resource.Process]struct {
	since    time.Time
	pod      string
	restarts int
}

// counts returns a copy of the process statuses with corrected crash counts. It adds
// one crash for each pod that the kubelet is waiting to restart, because the pod's restart count
// does not include the latest crash yet.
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
	// gateCrashes is the number of crashes after which a process counts as failed while a step
	// waits for it to become healthy. Several crashes are tolerated, because a process may crash
	// while one of its dependencies is still starting.
	gateCrashes = 5
	// watchInterval is the time between two checks for crashed processes while a step waits.
	watchInterval = 3 * time.Second
)

// ignoredCrashes returns how many of the crashes at the first poll don't count toward gateCrashes.
// Up to two can follow a new start within seconds. More are from before the wait, and their cause,
// such as an outage of etcd, may be gone. Only the latest of those counts.
func ignoredCrashes(crashes int) int {
	if crashes <= 2 {
		return 0
	}
	return crashes - 1
}

// watch polls processes while a step waits for them, to detect crash loops early.
type watch struct {
	checks    Cluster
	byHost    map[string][]resource.Process
	first     map[resource.Process]int // number of crashes to ignore for each process, set at the first poll
	next      time.Time                // time of the next poll
	trouble   *ProcessError            // a process that was down at the last poll
	tolerated map[resource.Process]bool
}

// toleratingChanged makes the watch ignore crash loops of the processes that this run changes,
// because the change may fix them. If the wait fails for another reason, the error still describes
// these processes.
func (w *watch) toleratingChanged() *watch {
	if len(w.byHost) > 0 { // changedProcesses scans the whole delta, so skip it if nothing is watched
		w.tolerated = w.checks.changedProcesses()
	}
	return w
}

// poll returns an error if a watched process has failed permanently. It queries the hosts at most
// once every watchInterval; a call that comes sooner returns nil.
func (w *watch) poll(ctx context.Context) error {
	if time.Now().Before(w.next) || ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, w.checks.Fleet.Scaled(tryTimeout))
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
				w.first[p] = ignoredCrashes(s.crashes)
			}
			if w.trouble == nil && s.identity == "" && s.trouble != "" {
				w.trouble = &ProcessError{Process: p, Trouble: s.trouble, Log: s.log, hint: s.hint}
			}
		}
		maps.DeleteFunc(found, func(p resource.Process, _ processStatus) bool { return w.tolerated[p] })
		if err := crashLoop(found, AnyProcesses, func(p resource.Process) int { return w.first[p] + gateCrashes }); err != nil {
			return err
		}
	}
	return nil
}

func newWatch(e Cluster, watched []resource.Process) *watch {
	w := &watch{checks: e, byHost: map[string][]resource.Process{}, first: map[resource.Process]int{}, next: time.Now().Add(watchInterval)}
	for _, p := range watched {
		w.byHost[p.Host] = append(w.byHost[p.Host], p)
	}
	return w
}

// changedProcesses returns the processes of all units and static pods that this run changes.
func (e Cluster) changedProcesses() map[resource.Process]bool {
	changed := map[resource.Process]bool{}
	if e.Delta == nil {
		return changed
	}
	for _, item := range e.Delta.Items {
		if p, ok := ProcessOf(item); ok && item.Change.Changes() {
			changed[p] = true
		}
		if r := item.Step.Rollout; r != nil && r.Group == "" { // the step changes all services of its host
			for _, c := range r.After {
				changed[c.Process] = true
			}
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

// WatchCrashes returns an error when a process fails permanently, or nil when ctx is done.
func (e Cluster) WatchCrashes(ctx context.Context, p resource.Process) error {
	w := newWatch(e, []resource.Process{p})
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			if err := w.poll(ctx); err != nil {
				return err
			}
		}
	}
}
