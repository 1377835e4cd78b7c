// Package progress shows the progress of an apply: redrawn in place on a terminal (Live), as one
// line per finished step (Plain), or as JSON events (JSON).
//
// A Display has no goroutine or timer. It receives events and ticks, and reads the clock that it
// was given. Start wraps a Display in a Runner that sends the ticks. A Display is not safe for
// concurrent use, but a Runner is.
package progress

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
)

// Display shows the progress of an apply to the user.
type Display interface {
	// Event shows a step's event, now or at the next Tick.
	Event(provision.Event)
	// Notice shows a line to the user at once.
	Notice(string)
	// Tick is called about ten times a second.
	Tick()
	// Close erases the temporary output.
	Close()
}

// Host is a place where steps run: a real host, the workstation (plan.Operator) or the cluster API
// (plan.Cluster).
type Host struct {
	Name  string
	Total int // number of pending steps, including health checks
}

// Interval is the time between calls to Tick.
const Interval = 100 * time.Millisecond

// Runner serializes calls to a Display from several goroutines, and calls Tick periodically.
type Runner struct {
	mu      sync.Mutex
	display Display
	stop    chan struct{}
	ended   chan struct{}
}

// Start returns a running Runner, which the caller must stop. onPanic receives a panic from Tick.
func Start(d Display, onPanic panics.Handler) *Runner {
	r := &Runner{display: d, stop: make(chan struct{}), ended: make(chan struct{})}
	onPanic.Go(func() {
		defer close(r.ended)
		ticker := time.NewTicker(Interval)
		defer ticker.Stop()
		for {
			select {
			case <-r.stop:
				return
			case <-ticker.C:
				r.mu.Lock()
				r.display.Tick()
				r.mu.Unlock()
			}
		}
	})
	return r
}

// Event forwards an event to the Display.
func (r *Runner) Event(e provision.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.display.Event(e)
}

// Notice forwards a message to the Display.
func (r *Runner) Notice(s string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.display.Notice(s)
}

// Stop ends the ticking and closes the Display.
func (r *Runner) Stop() {
	close(r.stop)
	<-r.ended
	r.mu.Lock()
	defer r.mu.Unlock()
	r.display.Close()
}

// A step describes a plan step that is currently running.
type step struct {
	id        plan.StepID
	host      string
	label     string // the resource, such as "file /etc/hosts"
	text      string // latest progress message
	transfers bool   // the step copies a binary or an image to its host
	begin     time.Time
	since     time.Time // when the text last changed, apart from its numbers
	told      time.Time // when the step was last reported
}

var numbers = regexp.MustCompile(`[0-9][0-9.ms]*`)

// hostProgress is the progress of one host.
type hostProgress struct {
	name        string
	done, total int
	failed      int
	skipped     int
	running     []*step // in the order in which they started
}

// tracker holds the progress of each host, in the order in which the hosts are displayed.
type tracker struct {
	order  []*hostProgress
	byName map[string]*hostProgress
}

func newTracker(hosts []Host) *tracker {
	p := &tracker{byName: map[string]*hostProgress{}}
	for _, h := range hosts {
		p.get(h.Name).total = h.Total
	}
	return p
}

func (p *tracker) get(name string) *hostProgress {
	if found, ok := p.byName[name]; ok {
		return found
	}
	added := &hostProgress{name: name}
	p.byName[name] = added
	p.order = append(p.order, added)
	return added
}

// The apply method updates the progress with an event.
func (p *tracker) apply(e provision.Event, now time.Time) {
	at := p.get(e.Item.Step.Host)
	if e.Total > 0 {
		at.done, at.total = e.Done, e.Total
	}
	id := e.Item.Step.ID()
	i := 0
	for i < len(at.running) && at.running[i].id != id {
		i++
	}
	switch e.Kind {
	case provision.Started, provision.Progress:
		if i == len(at.running) {
			transfers := id.Kind() == resource.KindArtifact || id.Kind() == resource.KindImage
			at.running = append(at.running, &step{id: id, transfers: transfers, host: at.name, label: label(e.Item), begin: now, told: now})
		}
		s, text := at.running[i], oneLine(e.Text)
		if s.since.IsZero() || numbers.ReplaceAllString(text, "") != numbers.ReplaceAllString(s.text, "") {
			s.since = now
		}
		s.text = text
	case provision.Failed:
		at.failed++
	case provision.Skipped:
		at.skipped++
	}
	switch e.Kind {
	case provision.Finished, provision.Failed, provision.RolledBack, provision.Skipped:
		if i < len(at.running) {
			at.running = append(at.running[:i], at.running[i+1:]...)
		}
	}
}

// nameWidth returns the length of the longest host name.
func (p *tracker) nameWidth() int {
	width := 0
	for _, at := range p.order {
		width = max(width, len(shortName(at.name)))
	}
	return width
}

// shortName strips the parentheses from "(operator)" and "(cluster)".
func shortName(name string) string { return strings.Trim(name, "()") }

func label(item plan.Item) string {
	id := item.Step.Resource.ID()
	return oneLine(string(id.Kind()) + " " + id.Name())
}

func sign(item plan.Item) string { return render.Sign(item.Change.Action) }

// Cause returns a step's error message without the leading host and step, which the caller prints
// separately.
func Cause(item plan.Item, err error) string {
	if err == nil {
		return "no reason given"
	}
	host, id := item.Step.Host+": ", item.Step.Resource.ID()
	text := strings.TrimPrefix(err.Error(), host)
	text = strings.TrimPrefix(text, fmt.Sprintf("%s %s: ", item.Change.Action, id))
	return strings.TrimPrefix(text, host)
}

// oneLine escapes text from a host and joins it into one line.
func oneLine(s string) string { return render.Clean(strings.Join(strings.Fields(s), " ")) }

// The seconds function formats a duration as "3s" or "1m05s".
func seconds(d time.Duration) string {
	s := int(d / time.Second)
	if s < 60 {
		return fmt.Sprintf("%ds", s)
	}
	return fmt.Sprintf("%dm%02ds", s/60, s%60)
}
