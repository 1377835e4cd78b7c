package render

import (
	"fmt"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Later is a change that is postponed because it depends on unreachable hosts.
type Later struct {
	Host   string          `json:"host"` // a host name, "(operator)" for the local machine, or "(cluster)"
	ID     resource.ID     `json:"id"`
	Action resource.Action `json:"action"`
	Reason string          `json:"reason"`
}

// laterOf returns a delta's postponed changes, in plan order.
func laterOf(d *plan.Delta) []Later {
	all := []Later{}
	for _, l := range d.Later {
		all = append(all, Later{Host: l.Item.Step.Host, ID: l.Item.Step.Resource.ID(), Action: l.Item.Change.Action, Reason: l.Reason})
	}
	return all
}

// shownLater is the maximum number of postponed changes listed per reason without -verbose.
const shownLater = 4

// The method later prints the changes that are postponed because of unreachable hosts, grouped by
// reason.
func (t *text) later() {
	if len(t.doc.Later) == 0 {
		return
	}
	var reasons []string
	names := map[string][]string{}
	for _, l := range t.doc.Later {
		if names[l.Reason] == nil {
			reasons = append(reasons, l.Reason)
		}
		names[l.Reason] = append(names[l.Reason], fmt.Sprintf("%s %s %s %s", l.Action, l.ID.Kind(), l.ID.Name(), on(l.Host)))
	}
	t.line(span{bold, "# skipped changes that depend on those hosts"})
	for _, reason := range reasons {
		t.message(reason)
		waiting := names[reason]
		if more := len(waiting) - shownLater; !t.options.Verbose && more > 0 {
			waiting = append(waiting[:shownLater], fmt.Sprintf("and %d more", more))
		}
		for _, name := range waiting {
			t.indented(name)
		}
	}
	t.line()
}

// The function on returns the phrase that locates a change, such as "on emei".
func on(host string) string {
	switch host {
	case plan.Cluster:
		return "in the cluster"
	case plan.Operator:
		return "on your workstation"
	}
	return "on " + host
}

// The function away returns the word that the summary line uses for unreachable hosts:
// "unreachable" if they block the apply, and otherwise "skipped".
func away(doc Document) string {
	if doc.blocked() {
		return "unreachable"
	}
	return "skipped"
}

// The function waiting returns the summary's sentence about postponed changes, or "" if there are
// none.
func waiting(s plan.Summary) string {
	switch s.Later {
	case 0:
		return ""
	case 1:
		return " 1 dependent change is skipped too."
	}
	return fmt.Sprintf(" %d dependent changes are skipped too.", s.Later)
}
