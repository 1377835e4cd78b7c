package pulse

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// A run of failed requests is measured as one outage.
func TestPulse(t *testing.T) {
	var requests atomic.Int32
	answered := make(chan struct{})
	stop := Start(func() error {
		switch n := requests.Add(1); {
		case n > 2 && n <= 5:
			return errors.New("refused")
		case n == 6:
			close(answered)
		}
		return nil
	})
	<-answered
	if seen := stop(); seen.Asked < 6 || len(seen.Lost) != 3 || seen.Away() < 3*Interval || seen.Away() > time.Minute {
		t.Errorf("%+v, away for %s", seen, seen.Away())
	}
}
