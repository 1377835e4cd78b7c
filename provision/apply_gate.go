package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

const (
	// gateTimeout bounds how long a gate is waited for. A first start pulls
	// nothing and takes seconds; slow disks and a busy machine take minutes.
	gateTimeout = 5 * time.Minute
	// askInterval lies between two looks at what is waited for.
	askInterval = 300 * time.Millisecond
)

func applyGate(ctx context.Context, t *task, g resource.Gate) (fact.Record, error) {
	return fact.Record{}, t.executor.untilStopped(ctx, func(ctx context.Context) error { return t.executor.checks.gate(ctx, g, t.report) })
}

// gate implements checker.
func (e clusterChecks) gate(ctx context.Context, g resource.Gate, report func(string)) error {
	limit := gateTimeout
	if g.Kind == resource.CheckEndpoint && external(e.Fleet.Inventory) {
		limit, e.reached = externalTimeout, &UnreachedError{}
	}
	if g.Kind == resource.CheckAddon {
		limit = e.addonTimeout(g.Addon)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	switch g.Kind {
	case resource.CheckReachable, resource.CheckStillReachable:
		return e.waitReachable(ctx, g, report)
	case resource.CheckAddon:
		return e.waitAddon(ctx, g, report)
	case resource.CheckLearnt:
		return e.waitLearnt(ctx, report)
	case resource.CheckUsable:
		return e.waitUsable(ctx, report)
	}
	err := e.await(ctx, newWatch(e, g.Watches), report, func(ctx context.Context) error { return e.tryGate(ctx, g) })
	if err == nil && g.Kind == resource.CheckEtcd {
		return e.checkHistory(ctx, report)
	}
	return err
}

// tryGate looks once whether a gate's condition holds.
func (e clusterChecks) tryGate(ctx context.Context, g resource.Gate) error {
	if len(g.Without) == 0 {
		return e.try(ctx, g.Check, anyProcesses, nil)
	}
	health, err := e.etcdHealth(ctx)
	if err == nil && !serves(health, g.Without) {
		err = etcdUnwell(health)
	}
	return err
}

// until tries again and again until an attempt succeeds, it fails for good, or
// the context ends.
func (e clusterChecks) until(ctx context.Context, report func(string), try func(context.Context) error) error {
	var last error
	for {
		attempt, cancel := context.WithTimeout(ctx, tryTimeout)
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
			return fmt.Errorf("%w, so that nothing is known of what is waited for: %w", refusal, err)
		}
		last = latestCause(ctx, last, err, report)
		select {
		case <-time.After(askInterval):
		case <-ctx.Done():
			if cause := context.Cause(ctx); errors.Is(cause, context.DeadlineExceeded) {
				return fmt.Errorf("not seen in time: %w", last)
			}
			return fmt.Errorf("%w: %w", context.Cause(ctx), last)
		}
	}
}

// latestCause returns why a wait goes on, and reports a new cause. An attempt that the end of
// the wait has cut off tells less than the one before it.
func latestCause(ctx context.Context, before, now error, report func(string)) error {
	if ctx.Err() != nil {
		return cmp.Or(before, now)
	}
	if before == nil || before.Error() != now.Error() {
		report(now.Error())
	}
	return now
}

// await tries until an attempt succeeds, one of the programs that it takes can't
// come up any more, or the context ends. Its error says what is the matter with them.
func (e clusterChecks) await(ctx context.Context, w *watch, report func(string), try func(context.Context) error) error {
	var program *ProcessError
	because := func(err error) error { return fmt.Errorf("%w: on %s, %w", err, program.Process.Host, program) }
	err := e.until(ctx, report, func(attempt context.Context) error {
		err := try(attempt)
		if err != nil && !errors.As(err, &program) && errors.As(w.look(ctx), &program) {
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
