package provision

import (
	"context"
	"errors"
	"testing"
)

// The last attempt is cut off when the time is over: the cause is what the one before saw.
func TestWaitingInVainKeepsTheCause(t *testing.T) {
	checks := clusterChecks{Executor: newFleet(t, Options{}, "shaolin").executor()}
	ctx, end := context.WithCancelCause(t.Context())
	defer end(nil)
	crashes, attempts := errors.New("the pod crashes"), 0
	err := checks.until(ctx, func(string) {}, func(ctx context.Context) error {
		if attempts++; attempts == 1 {
			return crashes
		}
		end(context.DeadlineExceeded)
		return ctx.Err()
	})
	if !errors.Is(err, crashes) {
		t.Error(err)
	}
}
