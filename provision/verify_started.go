package provision

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/check"
)

// startedItems lists, by host, the processes that a run started outside rolling updates. On a first
// installation, that is every process.
type startedItems struct {
	mu     sync.Mutex
	byHost map[string][]plan.Item
}

func (s *startedItems) add(item plan.Item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byHost == nil {
		s.byHost = map[string][]plan.Item{}
	}
	s.byHost[item.Step.Host] = append(s.byHost[item.Step.Host], item)
}

// verifyStarted runs after all steps. It checks that the processes that were started outside
// rolling updates are healthy and keep running, and records the result in the hosts' state.
//
// After a failed step or an interrupt, the check is left to the next run. The exception is a step
// that failed with an UnusableError, because that error occurs only after all processes have
// started.
func (r *run) verifyStarted() {
	if r.firstErr != nil && !errors.As(r.firstErr, new(*UnusableError)) || r.ctx.Err() != nil {
		return
	}
	defer time.AfterFunc(15*time.Second, func() { // no step is running, so the progress display is silent
		r.executor.Fleet.Options.Log("Waiting until the started processes are healthy. After several restarts, a process must run for a minute")
	}).Stop()
	var mu sync.Mutex
	var group panics.Group
	group.SetLimit(r.executor.Fleet.Options.Parallelism)
	for _, host := range slices.Sorted(maps.Keys(r.started.byHost)) {
		group.Go(func() error {
			items := r.started.byHost[host]
			failed, err := r.verifyStartedOnHost(items)
			if err == nil {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			r.fail(failed, failedStep(failed, err))
			return nil
		})
	}
	_ = group.Wait()
}

// verifyStartedOnHost checks the health of the processes that were started on one host. If the
// check fails, it also returns the item to report as failed: the item of the crashed process if
// that is known, or else the last item.
func (r *run) verifyStartedOnHost(items []plan.Item) (failed plan.Item, err error) {
	var all plan.Rollout
	for _, item := range items {
		for _, c := range item.Step.Rollout.After {
			if !slices.Contains(all.After, c) {
				all.After = append(all.After, c)
			}
		}
	}
	now, err := r.executor.parts.checks.WaitAfterChange(r.work, all, check.AnyProcesses, func(string) {})
	if err != nil {
		var process *ProcessError
		if errors.As(err, &process) {
			for _, item := range items {
				if p, _ := check.ProcessOf(item); p == process.Process {
					return item, err
				}
			}
		}
		return items[len(items)-1], err
	}
	m := r.executor.Fleet.Machines[items[0].Step.Host]
	for _, item := range items {
		id := item.Step.Resource.ID()
		if record, known := m.State.Record(id); known {
			record.Unproven = false
			record.Started = now.Started(*item.Step)
			m.State.Put(id, record)
		}
	}
	return plan.Item{}, nil
}

// fail changes the result of a finished step to Failed.
func (r *run) fail(item plan.Item, err error) {
	if r.firstErr == nil {
		r.firstErr = err
	}
	for i := range r.report.Results {
		if r.report.Results[i].Item.Step.ID() == item.Step.ID() {
			r.report.Results[i].Kind, r.report.Results[i].Err = Failed, err
		}
	}
}

const (
	// leaderTimeout is how long apply waits for the leaders. It covers a restart of the pod, and the
	// time that the new process waits for the old Lease to expire.
	leaderTimeout = 2 * time.Minute
	// controllerTimeout covers the kubelet's longest back-off, 5 minutes, and the minute that a pod
	// must then run before a plan considers it stable.
	controllerTimeout = 7 * time.Minute
)

// verifyControllers runs after all steps. If an API server was unavailable, it waits until the
// controller managers and schedulers work again. A leader exits if it can't renew its Lease, and the
// kubelet may restart it only after a back-off.
//
// A failure is only a warning, because the change itself has passed its checks.
func (r *run) verifyControllers() {
	if r.firstErr != nil || r.ctx.Err() != nil {
		return
	}
	// The Leases come first, because a leader can exit just after its API server has passed the health
	// check. After a renewal, the leader has either survived or already exited.
	if err := errors.Join(r.awaitLeaders(), r.awaitControllers()); err != nil {
		r.executor.Fleet.Options.Log("Warning: could not confirm that the controller manager and the scheduler work again; run `kinstall status`: " + r.executor.redact(err.Error()))
	}
}

func (r *run) awaitLeaders() error {
	leases := r.executor.delta.InterruptedLeases()
	if len(leases) == 0 {
		return nil
	}
	ctx, cancel := r.executor.Fleet.WithTimeout(r.ctx, leaderTimeout)
	defer cancel()
	return r.executor.parts.checks.WaitRenewed(ctx, leases)
}

func (r *run) awaitControllers() error {
	e := r.executor
	for _, p := range e.delta.InterruptedControllers() {
		runs := plan.Rollout{Timeout: controllerTimeout, After: []resource.Check{{Kind: resource.CheckProcess, Host: p.Host, Process: p}}}
		report := func(text string) {
			e.Fleet.Options.Log(fmt.Sprintf("Waiting for %s on %s: %s", p.Name(), p.Host, text))
		}
		if _, err := e.parts.checks.WaitAfterChange(r.ctx, runs, check.AnyProcesses, report); err != nil {
			return fmt.Errorf("%s: %w", p.Host, err)
		}
	}
	return nil
}
