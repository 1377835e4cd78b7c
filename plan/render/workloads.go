package render

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/workload"
)

// NodeCheck is one of the user's checks before or after the maintenance of each node.
type NodeCheck struct {
	Name string   `json:"name"`
	When []string `json:"when"` // "before", "after" or both
	Text string   `json:"text"` // the condition and its objects, or the script
}

func nodeChecksOf(d *plan.Delta) []NodeCheck {
	var checks []NodeCheck
	for _, c := range d.NodeChecks() {
		text := "each " + c.Kind
		if c.Namespace != "" {
			text += " in " + c.Namespace
		}
		if len(c.Labels) > 0 {
			text += " with " + labels.Set(c.Labels).String()
		}
		if text += " has " + strings.Join(strings.Fields(c.Condition), " "); c.Run != "" {
			text = "the node runs: " + c.Run
		}
		checks = append(checks, NodeCheck{c.Name, c.When, text})
	}
	return checks
}

func (c NodeCheck) line() string {
	return fmt.Sprintf("check %q, %s each node: %s", c.Name, strings.Join(c.When, " and "), c.Text)
}

// effectsOn returns the effects on Services, or those on workloads.
func effectsOn(d *plan.Delta, services bool) (effects []plan.WorkloadEffect) {
	for _, e := range d.Workloads {
		if (e.Service != "") == services {
			effects = append(effects, e)
		}
	}
	return effects
}

// shownWorkloads is the number of workloads without an outage that a short plan lists.
const shownWorkloads = 20

// workloadLines returns the lines of the section "workloads". The outages come first.
func (doc *Document) workloadLines(verbose bool) (outages, others []string) {
	effects, subjects := workload.Distinct(slices.Concat(doc.Services, doc.Workloads)), map[string][]string{}
	for _, e := range effects {
		subjects[e.Shared] = append(subjects[e.Shared], e.Subject())
	}
	for _, e := range effects {
		switch alike := subjects[e.Shared]; {
		case !e.Outage:
			others = append(others, e.Summary)
		case verbose || e.Shared == "" || len(alike) < worthFolding:
			outages = append(outages, e.Summary)
		case alike[0] == e.Subject():
			outages = append(outages, fmt.Sprintf("%d applications are %s: %s", len(alike), e.Shared, strings.Join(alike, ", ")))
		}
	}
	if more := len(others) - shownWorkloads; more > 0 && !verbose {
		others = append(others[:shownWorkloads], fmt.Sprintf("and %d more without an outage", more))
	}
	for _, c := range doc.NodeChecks {
		others = append(others, c.line())
	}
	return outages, others
}

// workloads prints the effects on the user's applications, and the user's checks.
func (t *text) workloads() {
	outages, others := t.doc.workloadLines(t.options.Verbose)
	if len(outages)+len(others) == 0 {
		return
	}
	t.line(span{bold, "# workloads"})
	for _, line := range outages {
		t.message(line)
	}
	for _, line := range others {
		t.hanging(plain, "    ", spaces(bodyIndent), line)
	}
	t.line()
}
