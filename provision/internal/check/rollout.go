package check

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
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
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

// Processes implements Checker.
func (e Cluster) Processes(ctx context.Context, r plan.Rollout) (Processes, error) {
	p := Processes{Identity: map[resource.Process]string{}, pod: map[resource.Process]string{}}
	for host, wanted := range processesOf(r.After) {
		found, err := e.processStatuses(ctx, host, wanted)
		if err != nil {
			return p, err
		}
		for process, s := range found {
			p.Identity[process], p.pod[process] = s.identity, s.pod
		}
	}
	p.passing = map[resource.Check]bool{}
	for _, c := range r.After {
		attempt, cancel := context.WithTimeout(ctx, e.Fleet.Scaled(tryTimeout))
		p.passing[c] = e.Try(attempt, c) == nil
		cancel()
	}
	return p, nil
}

// WaitBeforeChange implements Checker.
func (e Cluster) WaitBeforeChange(ctx context.Context, r plan.Rollout, report func(string)) error {
	ctx, cancel := e.Fleet.WithTimeout(ctx, beforeTimeout)
	defer cancel()
	for _, g := range r.Before {
		if err := e.await(ctx, newWatch(e, g.Watches).toleratingChanged(), report, func(ctx context.Context) error { return e.tryGate(ctx, g) }); err != nil {
			return err
		}
	}
	return nil
}

// WaitAfterChange implements Checker.
func (e Cluster) WaitAfterChange(ctx context.Context, r plan.Rollout, before Processes, report func(string)) (Processes, error) {
	limit := cmp.Or(r.Timeout, step.GateTimeout)
	if before.Reloaded {
		limit = reloadTimeout
	}
	ctx, cancel := e.Fleet.WithTimeout(ctx, limit)
	defer cancel()
	byHost := processesOf(r.After)
	var now Processes
	waiting, crashes := backOff{}, turnCrashLimit
	first := before.Any || before.Restarted
	err := e.await(ctx, newWatch(e, kubeletsOf(byHost)).toleratingChanged(), report, func(ctx context.Context) error {
		seen := Processes{Identity: map[resource.Process]string{}}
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
		if before.Booted {
			crashes = func(resource.Process) int { return math.MaxInt }
		}
		if err := crashLoop(waiting.counts(statuses, time.Now()), before, crashes); err != nil {
			return err
		}
		for _, p := range sortedProcesses(statuses) {
			s := statuses[p]
			seen.Identity[p] = s.identity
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
				return fmt.Errorf("waiting until %s: %w", c.Text, err)
			}
		}
		for _, p := range sortedProcesses(statuses) {
			switch s := statuses[p]; {
			case s.trouble != "":
				return fmt.Errorf("%s is %s; checking that it stays up, %s left", p.Name(), s.trouble, max(0, fact.Settling-s.age).Round(time.Second))
			case s.age < minUptime: // the process may have just crashed
				return errCheckingUptime
			}
		}
		now = seen
		return nil
	})
	return now, e.explainTimeout(ctx, err, slices.Concat(slices.Collect(maps.Values(byHost))...))
}

var errCheckingUptime = errors.New("healthy; checking that it stays up")

// AwaitKubeletStart gives a restarted kubelet time to read the static pod manifests. If a manifest
// changes before that, the kubelet starts the new pod while the old one still holds its port. A
// kubelet that is not running is left to its own step.
func (e Cluster) AwaitKubeletStart(ctx context.Context, kubelet resource.Process, report func(string)) error {
	ctx, cancel := e.Fleet.WithTimeout(ctx, step.GateTimeout)
	defer cancel()
	return e.until(ctx, report, func(ctx context.Context) error {
		found, err := e.processStatuses(ctx, kubelet.Host, []resource.Process{kubelet})
		if s := found[kubelet]; s.identity != "" && s.age < e.Fleet.Scaled(minUptime) {
			return errors.New("the kubelet is starting")
		}
		return err
	})
}
