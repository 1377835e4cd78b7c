package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// client-go's rate limiter can notice the deadline before the context does.
func TestRetryKeepsTheCauseAtTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		cause, tries := errors.New("waits for a finalizer"), 0
		err := retryRequest(ctx, "delete", nil, 0, func(context.Context) error {
			if tries++; tries == 1 {
				return notYetError{cause}
			}
			return errors.New("client rate limiter Wait returned an error: rate: Wait(n=1) would exceed context deadline")
		})
		if !errors.Is(err, cause) || !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}
