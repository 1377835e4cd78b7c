package progress

import (
	"fmt"
	"io"
	"time"

	"github.com/kinstall/kinstall/provision"
)

// reportInterval is the interval at which a long-running step is reported.
const reportInterval = 10 * time.Second

// Plain is the display for logs and pipes. It writes a line for each finished step, and a line
// every ten seconds for each running step.
type Plain struct {
	w       io.Writer
	now     func() time.Time
	begin   time.Time
	tracker *tracker
}

// NewPlain returns a Plain display. Elapsed times count from this call.
func NewPlain(w io.Writer, hosts []Host, now func() time.Time) *Plain {
	return &Plain{w: w, now: now, begin: now(), tracker: newTracker(hosts)}
}

// Event implements Display. It ignores skipped steps, which the final report lists.
func (p *Plain) Event(e provision.Event) {
	p.tracker.apply(e, p.now())
	switch e.Kind {
	case provision.Finished:
		p.line(e.Item.Step.Host, sign(e.Item)+" "+label(e.Item))
	case provision.Failed:
		p.line(e.Item.Step.Host, "! "+label(e.Item)+" failed: "+oneLine(Cause(e.Item, e.Err)))
	}
}

// Notice implements Display.
func (p *Plain) Notice(s string) { fmt.Fprintf(p.w, "[%6.1fs] %s\n", p.elapsed(), s) }

// Tick implements Display.
func (p *Plain) Tick() {
	now := p.now()
	for _, at := range p.tracker.order {
		for _, s := range at.running {
			if now.Sub(s.told) < reportInterval {
				continue
			}
			s.told = now
			text := "… " + s.label
			if s.text != "" {
				text += ": " + s.text
			}
			p.line(at.name, fmt.Sprintf("%s (for %s)", text, seconds(now.Sub(s.begin))))
		}
	}
}

// Close implements Display.
func (p *Plain) Close() {}

func (p *Plain) elapsed() float64 { return p.now().Sub(p.begin).Seconds() }

func (p *Plain) line(host, text string) {
	fmt.Fprintf(p.w, "[%6.1fs] %-*s  %s\n", p.elapsed(), p.tracker.nameWidth(), shortName(host), text)
}
