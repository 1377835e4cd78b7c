package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/cmd/kinstall/progress"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision"
)

// servicesText says what happened to the Services. It returns "" for a run that stops no pods.
func servicesText(r *provision.ServiceReport, verbose bool) string {
	if r == nil {
		return ""
	}
	var b strings.Builder
	var expected []time.Duration
	for _, o := range r.Outages {
		if o.Announced && !o.Ongoing {
			expected = append(expected, o.Down)
		}
	}
	counted := !verbose && len(expected) > maxListedSteps
	if counted {
		fmt.Fprintf(&b, "! %d Services had no ready endpoint for %.1f to %.1f s (announced)\n", len(expected), slices.Min(expected).Seconds(), slices.Max(expected).Seconds())
	}
	for _, o := range r.Outages {
		if counted && o.Announced && !o.Ongoing {
			continue
		}
		state, announced := "had no ready endpoint for", "announced"
		if o.Ongoing {
			state = "still has no ready endpoint, after"
		}
		if !o.Announced {
			announced = "not announced"
		}
		fmt.Fprintf(&b, "! Service %s %s %.1f s (%s)\n", render.Clean(o.Service), state, o.Down.Seconds(), announced)
	}
	if len(r.Outages) == 0 {
		b.WriteString("kinstall saw no Service lose its last ready endpoint.\n")
	}
	if r.Unobserved >= time.Second {
		fmt.Fprintf(&b, "kinstall could not observe the Services for %.0f s, because the API did not answer.\n", r.Unobserved.Seconds())
	}
	return b.String() + "\n"
}

// servicesEvent is the part of a reportEvent about the Services. Its times are seconds.
type servicesEvent struct {
	Outages    []outageEvent `json:"outages"`
	Unobserved float64       `json:"unobserved"`
}

type outageEvent struct {
	Service   string  `json:"service"`
	Down      float64 `json:"down"`
	Announced bool    `json:"announced"`
	Ongoing   bool    `json:"ongoing"`
}

func newServicesEvent(r *provision.ServiceReport) *servicesEvent {
	if r == nil {
		return nil
	}
	event := &servicesEvent{Outages: []outageEvent{}, Unobserved: progress.Seconds(r.Unobserved)}
	for _, o := range r.Outages {
		event.Outages = append(event.Outages, outageEvent{o.Service, progress.Seconds(o.Down), o.Announced, o.Ongoing})
	}
	return event
}
