// Package pulse measures availability. It sends ten requests per second without waiting for earlier
// responses, and records the failures.
package pulse

import (
	"fmt"
	"sync"
	"time"
)

// Interval is the time between two requests.
const Interval = 100 * time.Millisecond

// Seen is the result of a measurement.
type Seen struct {
	Asked    int
	Lost     []Request
	Absences []Span
}

// Request is a failed request.
type Request struct {
	Begun time.Time
	Err   error
}

func (r Request) String() string { return fmt.Sprintf("%s: %v", r.Begun.Format("15:04:05.000"), r.Err) }

// Span is an outage: the time between two successful requests that have at least one failed request
// between them.
type Span struct{ From, Until time.Time }

// Away returns the duration of the longest outage.
func (s Seen) Away() time.Duration {
	var longest time.Duration
	for _, a := range s.Absences {
		longest = max(longest, a.Until.Sub(a.From))
	}
	return longest
}

// Start calls ask() repeatedly until the returned function is called. The returned function waits
// for the outstanding requests.
func Start(ask func() error) (stop func() Seen) {
	var seen Seen
	var mu sync.Mutex
	var requests sync.WaitGroup
	// The variable "answered" is the start time of the last successful request. The variable "lost"
	// is true if a later request has failed.
	answered, lost := time.Now(), false
	once := func(begun time.Time) {
		err := ask()
		mu.Lock()
		defer mu.Unlock()
		seen.Asked++
		switch {
		case err != nil:
			seen.Lost = append(seen.Lost, Request{begun, err})
			lost = lost || begun.After(answered)
		case begun.After(answered): // ignore a late response to an older request
			if lost {
				seen.Absences = append(seen.Absences, Span{answered, begun})
			}
			answered, lost = begun, false
		}
	}
	ending := make(chan struct{})
	requests.Go(func() {
		tick := time.NewTicker(Interval)
		defer tick.Stop()
		for {
			select {
			case <-ending:
				return
			case <-tick.C:
				requests.Go(func() { once(time.Now()) })
			}
		}
	})
	return func() Seen {
		close(ending)
		requests.Wait()
		return seen
	}
}
