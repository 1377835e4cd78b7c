package render

import (
	"slices"

	"github.com/kinstall/kinstall/plan"
)

// apiUnknown is printed before the error message if the Kubernetes API could not be queried.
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

// healthLine formats a health finding as one line that names the affected host. The caller must
// escape the result.
func healthLine(f plan.HealthFinding) string {
	line := WithCode(f.Summary, f.Code)
	if f.Host != plan.Cluster {
		line = "host " + f.Host + ": " + line
	}
	if f.Unknown {
		line = "unknown: " + line
	}
	return line
}

// noChanges returns the first sentence of the summary for a plan without changes. The sentence is
// "No changes." only if all health checks ran and passed.
func noChanges(doc Document) string {
	switch {
	case slices.ContainsFunc(doc.Health, func(f plan.HealthFinding) bool { return !f.Unknown }):
		return "Nothing to apply, but the cluster is not healthy."
	case len(doc.Health) > 0 || doc.Cluster.Error != "" || doc.Summary.Unreachable > 0 && doc.Summary.HostsUnchanged == 0:
		return "Nothing to apply, but some checks could not run: the result is unknown."
	case doc.Offline != nil && len(doc.Offline.ChangedSecrets)+len(doc.Offline.ChangedAddons) > 0:
		return "The effect of the changes is unknown."
	case len(doc.Settings) > 0:
		return "Nothing to apply now, but settings change."
	}
	return "No changes."
}
