package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// checkInterval is the pause between two attempts of a check.
const checkInterval = 300 * time.Millisecond

// Gate waits until a health check passes or times out. It implements Checker.
func (e Cluster) Gate(ctx context.Context, g resource.Gate, report func(string)) error {
	limit := step.GateTimeout
	if g.Kind == resource.CheckEndpoint && hasExternalBalancer(e.Fleet.Inventory) {
		limit, e.reached = externalTimeout, &UnreachedError{}
	}
	limit = e.Fleet.Scaled(limit)
	if g.Kind == resource.CheckAddon {
		limit = e.Addons.Timeout(g.Addon)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, &fleet.WaitError{After: limit})
	defer cancel()
	switch g.Kind {
	case resource.CheckReachable, resource.CheckStillReachable:
		return e.waitReachable(ctx, g, report)
	case resource.CheckAddon:
		return e.waitAddon(ctx, g, report)
	case resource.CheckLearnt:
		return e.waitRoutesLearned(ctx, report)
	case resource.CheckUsable:
		return e.waitUsable(ctx, g, report)
	case resource.CheckNewPod:
		return e.waitNewPod(ctx, g, report)
	}
	err := e.await(ctx, newWatch(e, g.Watches), report, func(ctx context.Context) error { return e.tryGate(ctx, g) })
	if err == nil && g.Kind == resource.CheckEtcd {
		return e.checkHistory(ctx, report)
	}
	return e.explainTimeout(ctx, err, g.Watches)
}

// tryGate checks once whether the condition that g waits for is met.
func (e Cluster) tryGate(ctx context.Context, g resource.Gate) error {
	if g.Kind == resource.CheckOtherNodes {
		return e.tryOtherNodes(ctx, g)
	}
	if len(g.Without) == 0 {
		return e.Try(ctx, g.Check)
	}
	health, err := e.etcdHealth(ctx)
	if err == nil && !healthyWithout(health, g.Without) {
		err = etcdHealthError(health)
	}
	return err
}

// until calls the given function repeatedly until it returns nil or ctx is canceled.
// It gives up early if retrying can't help, for example when a process is in a crash loop or a
// host's lock is lost.
func (e Cluster) until(ctx context.Context, report func(string), try func(context.Context) error) error {
	var last error
	for {
		attempt, cancel := context.WithTimeout(ctx, e.Fleet.Scaled(tryTimeout))
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		var program *ProcessError
		var lost *fleet.LockLostError
		if errors.As(err, &program) || errors.As(err, &lost) {
			return err
		}
		if refusal := e.Fleet.Prohibited(); refusal != nil {
			return fmt.Errorf("%w, so the health check can't run: %w", refusal, err)
		}
		last = latestCause(ctx, last, err, report)
		select {
		case <-time.After(checkInterval):
		case <-ctx.Done():
			return waitEnded(ctx, last)
		}
	}
}

// waitEnded returns the error of a wait whose context is done, given the error of its last attempt.
// After a timeout, the result wraps only the attempt's error: a check that failed until the timeout
// has a definite result, unlike a request that timed out.
func waitEnded(ctx context.Context, last error) error {
	cause := context.Cause(ctx)
	if wait, ok := errors.AsType[*fleet.WaitError](cause); ok {
		return fmt.Errorf("%s: %w", wait.Error(), last)
	}
	if errors.Is(cause, context.DeadlineExceeded) {
		return fmt.Errorf("timed out: %w", last)
	}
	return fmt.Errorf("%w: %w", cause, last)
}

// latestCause returns the error that best explains why a wait is not over, given the errors of the
// previous and the current attempt. Normally that is the current error, which is also shown to the
// user if its text has changed. If ctx is done, latestCause prefers the previous error, because a
// canceled attempt says nothing about the real problem.
func latestCause(ctx context.Context, before, now error, report func(string)) error {
	if ctx.Err() != nil {
		return cmp.Or(before, now)
	}
	if before == nil || before.Error() != now.Error() {
		report(now.Error())
	}
	return now
}

// await retries the given function, as [Cluster.until] does, and also monitors the processes
// in w. It gives up early if one of these processes fails permanently. If the wait fails while a
// monitored process is down, the returned error describes that process too.
func (e Cluster) await(ctx context.Context, w *watch, report func(string), try func(context.Context) error) error {
	var program *ProcessError
	because := func(err error) error { return fmt.Errorf("%w: on %s, %w", err, program.Process.Host, program) }
	err := e.until(ctx, report, func(attempt context.Context) error {
		err := try(attempt)
		if err != nil && !errors.As(err, &program) && errors.As(w.poll(ctx), &program) {
			return because(err)
		}
		return err
	})
	if err != nil && w.trouble != nil && !errors.As(err, &program) {
		program = w.trouble
		return because(err)
	}
	return err
}
