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

// crashLoop returns why processes won't come up any more, nil while they may: systemd
// has given one up, or it has reached its number of crashes. Pods from before the change
// don't count.
func crashLoop(found map[resource.Process]status, before processes, crashes func(resource.Process) int) error {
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

// turnCrashes is the number of crashes at which a member is given up in its turn. The
// first may be due to another program that starts at the same moment. (A kubelet waits
// longer after each crash before it starts a container again, see backOff.)
func turnCrashes(resource.Process) int { return 2 }

// seenCrashes is that number for members that are only looked at. Earlier crashes don't
// count: what was missing may be there by now, such as an API server that was restarted.
// One more crash does; a member that waits to be started again may have two, see backOff.
func seenCrashes(first map[resource.Process]status) func(resource.Process) int {
	return func(p resource.Process) int {
		s, more := first[p], 1
		if s.identity == "" {
			more = 2
		}
		return max(turnCrashes(p), s.crashes+more)
	}
}

// backOff tells which static pods wait to be started again after two crashes.
// The kubelet starts a container that crashed again at once, and from the second
// crash on after 10, 20, 40 … seconds, also if the same manifest crashed a while
// ago; meanwhile the member is away. One that was started again and is
// seen not to run for as long as a start may take has crashed twice.
type backOff map[resource.Process]struct {
	since    time.Time
	pod      string
	restarts int
}

// counts returns the statuses with the crash that is not in the number of
// restarts yet.
func (b backOff) counts(found map[resource.Process]status, now time.Time) map[resource.Process]status {
	counted := map[resource.Process]status{}
	for p, s := range found {
		last, known := b[p]
		switch {
		case p.Pod == "" || s.identity != "" || s.crashes == 0:
			delete(b, p)
		case !known || last.pod != s.pod || last.restarts != s.crashes:
			last.since, last.pod, last.restarts = now, s.pod, s.crashes
			b[p] = last
		case now.Sub(last.since) >= settling:
			s.crashes++
		}
		counted[p] = s
	}
	return counted
}

const (
	// gateCrashes is how often a program may crash while a gate is waited for:
	// what comes up at the same time, and it needs, may be the cause.
	gateCrashes = 5
	// watchInterval lies between two looks at the programs a gate watches.
	watchInterval = 3 * time.Second
)

// watch looks now and then whether programs that a wait depends on can still come up.
type watch struct {
	checks    clusterChecks
	byHost    map[string][]resource.Process
	first     map[resource.Process]int // crashes when first looked at
	next      time.Time                // of the next look
	trouble   *ProcessError            // of a program that did not run when last looked at
	tolerated map[resource.Process]bool
}

// toleratingChanged has the watch never give up programs that this run changes. It still
// reports how they are.
func (w *watch) toleratingChanged() *watch {
	if len(w.byHost) > 0 { // changed goes through the whole delta
		w.tolerated = w.checks.changed()
	}
	return w
}

// look returns why it can't, nil while it can and between two looks.
func (w *watch) look(ctx context.Context) error {
	if time.Now().Before(w.next) || ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	w.next = time.Now().Add(watchInterval)
	before := w.trouble
	w.trouble = nil
	for _, host := range slices.Sorted(maps.Keys(w.byHost)) {
		found, err := w.checks.look(ctx, host, w.byHost[host])
		if ctx.Err() != nil { // there was no time for an answer: the last one holds
			w.trouble = cmp.Or(w.trouble, before)
			return nil
		}
		if err != nil {
			continue // a host that can't be asked says nothing of its programs
		}
		for _, p := range sortedProcesses(found) {
			s := found[p]
			if _, known := w.first[p]; !known {
				// A pod counts since its manifest was written, a unit since it
				// was started: both by this very run, as a rule.
				w.first[p] = 0
				if s.crashes >= gateCrashes {
					w.first[p] = s.crashes - 1
				}
			}
			if w.trouble == nil && s.identity == "" && s.trouble != "" {
				w.trouble = &ProcessError{Process: p, Trouble: s.trouble, Log: s.log, hint: s.hint}
			}
		}
		maps.DeleteFunc(found, func(p resource.Process, _ status) bool { return w.tolerated[p] })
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

// changed are the programs that this run changes, which may be what makes them work.
func (e clusterChecks) changed() map[resource.Process]bool {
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

// kubeletsOf are those that have static pods to start: a dead one begins none.
func kubeletsOf(byHost map[string][]resource.Process) []resource.Process {
	var kubelets []resource.Process
	for host, processes := range byHost {
		if slices.ContainsFunc(processes, func(p resource.Process) bool { return p.Pod != "" }) {
			kubelets = append(kubelets, resource.Process{Host: host, Unit: plan.KubeletUnit})
		}
	}
	return kubelets
}
