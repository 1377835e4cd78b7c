package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/provision/cluster"
)

// timeoutFactor returns the inventory's cluster.timeout_factor.
func (f *Fleet) timeoutFactor() cluster.TimeoutFactor {
	return cluster.TimeoutFactor(f.Inventory.Cluster.TimeoutFactor)
}

// Scaled multiplies a timeout by cluster.timeout_factor. Use it for every timeout that a slow host
// can exceed while it makes progress.
func (f *Fleet) Scaled(timeout time.Duration) time.Duration { return f.timeoutFactor().Times(timeout) }

// WithTimeout returns a context that expires after the scaled timeout, with a *WaitError as its
// cause.
func (f *Fleet) WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	timeout = f.Scaled(timeout)
	return context.WithTimeoutCause(ctx, timeout, &WaitError{After: timeout})
}

// WaitError reports that a wait timed out. Its message names the setting that extends the wait.
type WaitError struct{ After time.Duration }

func (e *WaitError) Error() string {
	return fmt.Sprintf("timed out after %s (cluster.timeout_factor)", e.After)
}

// Unwrap returns context.DeadlineExceeded.
func (e *WaitError) Unwrap() error { return context.DeadlineExceeded }

// Timeout returns true, so that packages net and net/url recognize the error as a timeout.
func (e *WaitError) Timeout() bool { return true }

// factorScript returns the first line of a script, which sets the shell variable timeout_factor.
// Scripts read the variable as ${timeout_factor:-1}, so the default needs no line.
func (f *Fleet) factorScript() string {
	if f.timeoutFactor() <= 1 {
		return ""
	}
	return fmt.Sprintf("timeout_factor=%d\n", f.timeoutFactor())
}
