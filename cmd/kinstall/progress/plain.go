package progress

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision"
)

// noticeable is the time after which a wait for workloads is reported, whatever the interval is.
const noticeable = 10 * time.Second

// Plain is the display for logs and pipes. It writes a line for each finished step, and a line
// at intervals for each running step and for the totals. A host's uploads share one line.
type Plain struct {
	// If Brief is true, Plain prints no line for finished steps. Of the running steps, it reports
	// only the step that has been running longest.
	Brief bool
	// Interval is the time between two reports of a running step.
	Interval time.Duration

	told    time.Time // when the totals were last due
	done    int       // the finished steps in the last totals
	w       io.Writer
	now     func() time.Time
	begin   time.Time
	tracker *tracker
}

// NewPlain returns a Plain display. Elapsed times count from this call.
func NewPlain(w io.Writer, hosts []Host, now func() time.Time) *Plain {
	return &Plain{Interval: noticeable, w: w, now: now, begin: now(), told: now(), tracker: newTracker(hosts)}
}

// Event implements Display. It ignores skipped steps, which the final report lists.
func (p *Plain) Event(e provision.Event) {
	p.tracker.apply(e, p.now())
	switch e.Kind {
	case provision.Finished:
		if !p.Brief {
			p.line(e.Item.Step.Host, sign(e.Item)+" "+label(e.Item))
		}
	case provision.Failed:
		p.line(e.Item.Step.Host, "! "+label(e.Item)+" failed: "+oneLine(Cause(e.Item, e.Err)))
	}
}

// Notice implements Display.
func (p *Plain) Notice(s string) { fmt.Fprintf(p.w, "[%6.1fs] %s\n", p.elapsed(), s) }

// Tick implements Display.
func (p *Plain) Tick() {
	now := p.now()
	var oldest *step
	for _, at := range p.tracker.order {
		var transfers []*step
		for _, s := range at.running {
			if s.text == provision.AwaitsUpdate {
				continue
			}
			if oldest == nil || s.begin.Before(oldest.begin) {
				oldest = s
			}
			if s.transfers {
				transfers = append(transfers, s)
			} else {
				p.runningIfDue(now, s)
			}
		}
		p.runningIfDue(now, transfers...)
	}
	if oldest != nil && now.Sub(p.told) >= p.Interval {
		if p.told = now; p.Brief {
			p.running(oldest, 0)
		}
		p.totals()
	}
}

// totals says how much is done, unless that has not changed.
func (p *Plain) totals() {
	var done, steps, finished, hosts int
	for _, at := range p.tracker.order {
		done, steps = done+at.done, steps+at.total
		if at.name != plan.Cluster && at.name != plan.Operator && at.total > 0 {
			if hosts++; at.done == at.total && at.failed+at.skipped == 0 {
				finished++
			}
		}
	}
	if done != p.done {
		p.done = done
		text := fmt.Sprintf("done: %d of %s", done, english.Count(steps, "step"))
		if hosts > 0 {
			text += fmt.Sprintf(", %d of %s", finished, english.Count(hosts, "host"))
		}
		p.Notice(text)
	}
}

// runningIfDue reports some steps in one line, if the interval has passed for the first of them.
func (p *Plain) runningIfDue(now time.Time, steps ...*step) {
	if len(steps) == 0 {
		return
	}
	first := steps[0]
	newWait := strings.HasPrefix(first.text, provision.AboutWorkloads) && first.told.Sub(first.since) < noticeable && now.Sub(first.since) >= noticeable && p.Interval > noticeable
	if !newWait && (p.Brief || now.Sub(first.told) < p.Interval) {
		return
	}
	for _, s := range steps {
		s.told = now
	}
	p.running(steps[0], len(steps)-1)
}

func (p *Plain) running(s *step, more int) {
	text := "… " + s.label
	if strings.HasPrefix(s.text, provision.AboutWorkloads) {
		text = "» " + s.text
	} else if s.text != "" {
		text += ": " + s.text
	}
	if more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	p.line(s.host, fmt.Sprintf("%s (for %s)", text, seconds(p.now().Sub(s.since))))
}

// Close implements Display.
func (p *Plain) Close() {}

func (p *Plain) elapsed() float64 { return p.now().Sub(p.begin).Seconds() }

func (p *Plain) line(host, text string) {
	fmt.Fprintf(p.w, "[%6.1fs] %-*s  %s\n", p.elapsed(), p.tracker.nameWidth(), shortName(host), text)
}
