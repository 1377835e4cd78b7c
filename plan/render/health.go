package render

import (
	"slices"

	"github.com/kinstall/kinstall/plan"
)

// apiUnknown precedes Cluster.Error.
const apiUnknown = "unknown: cannot query the API: "

// health prints the defects of the running cluster, and the checks that could not run.
func (t *text) health() {
	if len(t.doc.Health) == 0 {
		return
	}
	t.line(span{bold, "# health"})
	for _, f := range t.doc.Health {
		t.message(healthLine(f))
		t.hint(f.Hint)
	}
	t.line()
}

// healthLine returns a finding with its host. The caller escapes it.
func healthLine(f plan.HealthFinding) string {
	line := f.Summary
	if f.Host != plan.Cluster {
		line = "host " + f.Host + ": " + line
	}
	if f.Unknown {
		line = "unknown: " + line
	}
	return line
}

// noChanges begins the summary of a plan without changes. It says "No changes" only
// if all checks ran and found nothing.
func noChanges(doc Document) string {
	switch {
	case slices.ContainsFunc(doc.Health, func(f plan.HealthFinding) bool { return !f.Unknown }):
		return "Nothing to apply, but the cluster is not healthy."
	case len(doc.Health) > 0 || doc.Cluster.Error != "" || doc.Summary.Unreachable > 0 && doc.Summary.HostsUnchanged == 0:
		return "Nothing to apply, but some checks could not run: the result is unknown."
	}
	return "No changes."
}
