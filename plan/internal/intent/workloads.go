package intent

import (
	"path"
	"regexp"
	"slices"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/resource"
)

func (s *summarizer) drains() {
	var drained, kept []string
	atOnce := 1
	for _, batch := range s.d.Drains() {
		before := len(drained)
		for _, m := range batch {
			if m.Drain {
				drained = append(drained, m.Node)
			} else if h, _ := s.d.Plan.Inventory.Host(m.Node); h.IsNode() {
				kept = append(kept, m.Node)
			}
		}
		atOnce = max(atOnce, len(drained)-before)
	}
	switch {
	case len(drained) == 1:
		s.say(Workloads, "Drains the node %s.", drained[0])
	case atOnce > 1:
		s.say(Workloads, "Drains %d nodes, up to %d at a time: %s.", len(drained), atOnce, some(drained))
	case len(drained) > 1:
		s.say(Workloads, "Drains %d nodes, one at a time: %s.", len(drained), some(drained))
	}
	if len(kept) > 0 {
		s.say(Workloads, "Does not drain the %s first.", named("node", kept))
	}
}

// podTemplate matches the pod template in the YAML of a workload.
var podTemplate = regexp.MustCompile(`(?m)^  template:\n(?:   .*\n|\n)*`)

// restarts names the workloads that get new pods, and those that have an outage.
func (s *summarizer) restarts() {
	var restarted, down []string
	for _, item := range s.d.Items {
		o, _ := item.Step.Resource.(resource.Object)
		if text := item.Change.Text; o.Workload() && item.Change.Action == resource.Update && text != nil && podTemplate.FindString(text.Before) != podTemplate.FindString(text.After) {
			restarted = append(restarted, o.Kind+" "+path.Join(o.Namespace, o.Name))
		}
	}
	if len(restarted) > 0 {
		s.say(Workloads, "Updates the pods of %s.", some(restarted))
	}
	for _, e := range workload.Distinct(slices.Clone(s.d.Workloads)) {
		if e.Outage {
			down = append(down, e.Subject())
		}
	}
	if len(down) > 0 {
		s.say(Workloads, "Causes an outage of %s.", english.Agree(len(down), "workload or Service", "workloads and Services"))
	}
}
