package progress

import (
	"fmt"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision"
)

// WithPhases returns a Display that also prints a line when the last step of a phase finishes. The
// map gives the phase title of each pending step.
func WithPhases(d Display, phases map[plan.StepID]string) Display {
	p := &phased{Display: d, phases: phases, total: map[string]int{}, done: map[string]int{}}
	for _, title := range phases {
		p.total[title]++
	}
	return p
}

type phased struct {
	Display
	phases      map[plan.StepID]string
	total, done map[string]int // numbers of steps, by phase
}

func (p *phased) Event(e provision.Event) {
	p.Display.Event(e)
	title, planned := p.phases[e.Item.Step.ID()]
	if !planned || e.Kind != provision.Finished {
		return
	}
	if p.done[title]++; p.done[title] == p.total[title] {
		p.Notice(fmt.Sprintf("%s: done (%d/%d)", title, p.done[title], p.total[title]))
	}
}
