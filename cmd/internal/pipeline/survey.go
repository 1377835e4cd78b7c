package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Survey holds a delta and the open connections to the observed hosts.
type Survey struct {
	Delta *plan.Delta
	Fleet Fleet
}

// Lock locks the hosts of a plan. The description names the command that holds the locks.
func (s *Survey) Lock(ctx context.Context, p *plan.Plan, description string) (release func(), err error) {
	release, err = s.Fleet.Lock(ctx, p.Hosts(), description)
	if err != nil {
		return func() {}, OrInterrupted(ctx, lockError(err))
	}
	return release, nil
}

// Refresh observes the hosts again and recomputes the delta.
func (s *Survey) Refresh(ctx context.Context) error {
	observed, err := s.Fleet.Observe(ctx, s.Delta.Plan)
	if err == nil {
		err = cmp.Or(PanicIn(observed), PKIError(s.Delta.Plan.CheckPKI(observed)))
	}
	if err != nil {
		return err
	}
	observed.Checkout = s.Delta.Observed.Checkout
	s.Delta = s.Delta.Plan.Diff(observed)
	return nil
}

// PanicIn returns a panic that was recovered while kinstall read the state of a host, or nil if
// there was no panic.
func PanicIn(observed plan.Observed) error {
	for _, observations := range []map[string]plan.Observation{observed.Hosts, observed.Elsewhere, observed.Leaving} {
		for _, o := range observations {
			if errors.As(o.Err, new(*panics.Error)) {
				return o.Err
			}
		}
	}
	return nil
}

// lockError converts an error from locking the hosts. If a majority of the hosts could not be
// locked, the result has the exit code exit.Unreachable. Any other error is returned unchanged.
func lockError(err error) error {
	var few *fleet.NoMajorityError
	if errors.As(err, &few) {
		return &exit.Error{Code: exit.Unreachable, Err: fmt.Errorf("nothing was changed: %w", err), Advice: few.Hint()}
	}
	return err
}

// OrInterrupted returns the context's error if the user interrupted the command, and otherwise err.
func OrInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// HasInvalidChart reports whether a chart could not be rendered for the cluster.
func HasInvalidChart(inv *inventory.Inventory, observed plan.Observed) bool {
	return slices.ContainsFunc(inv.Addons, func(a *inventory.Addon) bool {
		found, _ := observed.Cluster.Release(plan.ReleaseOf(a).ID().Name())
		return found.Invalid != ""
	})
}
