package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// reloadTimeout limits the wait for a service to be healthy after it reloads its configuration.
	// The timeout is short, because no process has to start.
	reloadTimeout = 30 * time.Second
	// beforeTimeout limits the wait, before one instance of a service is changed, for the other
	// instances to be healthy. An instance that is still unhealthy after this time needs manual
	// repair.
	beforeTimeout = time.Minute
	// minUptime is how long a process must run before it counts as healthy. A daemon that rejects
	// its configuration exits within two seconds, and systemd restarts it two seconds later. Such a
	// daemon is often running, but never for as long as minUptime.
	minUptime = 3 * time.Second
)

// The method "processes" implements checker.
func (e clusterChecks) processes(ctx context.Context, r plan.Rollout) (processes, error) {
	p := processes{identity: map[resource.Process]string{}, pod: map[resource.Process]string{}}
	for host, wanted := range processesOf(r.After) {
		found, err := e.processStatuses(ctx, host, wanted)
		if err != nil {
			return p, err
		}
		for process, s := range found {
			p.identity[process], p.pod[process] = s.identity, s.pod
		}
	}
	p.passing = map[resource.Check]bool{}
	for _, c := range r.After {
		attempt, cancel := context.WithTimeout(ctx, e.Fleet.Scaled(tryTimeout))
		p.passing[c] = e.try(attempt, c, anyProcesses, nil) == nil
		cancel()
	}
	return p, nil
}

// waitBeforeChange implements checker.
func (e clusterChecks) waitBeforeChange(ctx context.Context, r plan.Rollout, report func(string)) error {
	ctx, cancel := e.Fleet.WithTimeout(ctx, beforeTimeout)
	defer cancel()
	for _, g := range r.Before {
		if err := e.await(ctx, newWatch(e, g.Watches).toleratingChanged(), report, func(ctx context.Context) error { return e.tryGate(ctx, g) }); err != nil {
			return err
		}
	}
	return nil
}

// waitAfterChange implements checker.
func (e clusterChecks) waitAfterChange(ctx context.Context, r plan.Rollout, before processes, report func(string)) (processes, error) {
	limit := cmp.Or(r.Timeout, gateTimeout)
	if before.reloaded {
		limit = reloadTimeout
	}
	ctx, cancel := e.Fleet.WithTimeout(ctx, limit)
	defer cancel()
	byHost := processesOf(r.After)
	var now processes
	waiting, crashes := backOff{}, turnCrashLimit
	first := before.any || before.restarted
	err := e.await(ctx, newWatch(e, kubeletsOf(byHost)).toleratingChanged(), report, func(ctx context.Context) error {
		seen := processes{identity: map[resource.Process]string{}}
		statuses := map[resource.Process]processStatus{}
		for host, wanted := range byHost {
			found, err := e.processStatuses(ctx, host, wanted)
			if err != nil {
				return err
			}
			maps.Copy(statuses, found)
		}
		if first {
			first, crashes = false, newCrashLimit(statuses)
		}
		if before.booted {
			crashes = func(resource.Process) int { return math.MaxInt }
		}
		if err := crashLoop(waiting.counts(statuses, time.Now()), before, crashes); err != nil {
			return err
		}
		for _, p := range sortedProcesses(statuses) {
			s := statuses[p]
			seen.identity[p] = s.identity
			switch {
			case before.previous(p, s) && !before.recreated(s):
				return fmt.Errorf("%s: the kubelet has not started to replace the previous pod", p.Name())
			case s.identity == "":
				return fmt.Errorf("%s %s", p.Name(), s.trouble)
			case !before.isNew(p, s.identity):
				return fmt.Errorf("%s: the previous process is still running", p.Name())
			}
		}
		for _, c := range r.After {
			if err := e.try(ctx, c, before, statuses); err != nil {
				return fmt.Errorf("%s: %w", c.Text, err)
			}
		}
		for _, s := range statuses {
			if s.age < minUptime || s.trouble != "" { // the process may have just crashed
				return errCheckingUptime
			}
		}
		now = seen
		return nil
	})
	return now, e.explainTimeout(ctx, err, slices.Concat(slices.Collect(maps.Values(byHost))...))
}

var errCheckingUptime = errors.New("healthy; checking that it stays up")
