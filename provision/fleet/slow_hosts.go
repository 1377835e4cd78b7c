package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// slowHostTracker tracks the running operations on each host, to report slow hosts.
type slowHostTracker struct {
	mu   sync.Mutex
	next int
	on   map[int]hostOperation
}

type hostOperation struct {
	host, doing string
	since       time.Time
}

// begin records that an operation is running on a host. Call the returned function when the
// operation ends.
func (w *slowHostTracker) begin(host, doing string) (done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.on == nil {
		w.on = map[int]hostOperation{}
	}
	w.next++
	id := w.next
	w.on[id] = hostOperation{host, doing, time.Now()}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.on, id)
	}
}

// maxNamedHosts is how many hosts a notice names.
const maxNamedHosts = 5

// The method slow describes the operations that have been running for at least the given duration.
// It returns "" if there are none.
func (w *slowHostTracker) slow(now time.Time, than time.Duration) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var late []hostOperation
	for _, on := range w.on {
		if now.Sub(on.since) >= than {
			late = append(late, on)
		}
	}
	slices.SortFunc(late, func(a, b hostOperation) int {
		return cmp.Or(a.since.Compare(b.since), strings.Compare(a.host, b.host))
	})
	var text []string
	for _, on := range late[:min(len(late), maxNamedHosts)] {
		text = append(text, fmt.Sprintf("%s: %s for %s", on.host, on.doing, now.Sub(on.since).Round(time.Second)))
	}
	if more := len(late) - len(text); more > 0 {
		text = append(text, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(text, "; ")
}

// logSlowHosts periodically logs the slow hosts until stop is called.
func (f *Fleet) logSlowHosts() (stop func()) {
	end := make(chan struct{})
	f.Options.OnPanic.Go(func() {
		every := f.Options.Deadlines.Notice
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-end:
				return
			case now := <-ticker.C:
				if text := f.waiting.slow(now, every); text != "" {
					f.Options.Log("waiting for " + text)
				}
			}
		}
	})
	return sync.OnceFunc(func() { close(end) })
}
