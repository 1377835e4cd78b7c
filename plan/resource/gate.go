package resource

import (
	"github.com/kinstall/kinstall/plan/fact"
)

// Gate is a step that runs a health check. The steps that depend on it start only after the check
// passes. It changes nothing, and runs only if a step that it depends on makes a change.
type Gate struct {
	Check
	// Watches lists processes to monitor while kinstall waits for the check to pass. If one of
	// these processes fails, kinstall stops waiting.
	Watches []Process
	// Without lists the etcd members on hosts that this apply skips. CheckEtcd does not query these
	// members, but still requires a healthy quorum.
	Without []string
	// Asks lists queries that are sent to the cluster during planning. Their answers show whether
	// the health check would currently fail.
	Asks []fact.Query
}

func (g Gate) ID() ID {
	if about := g.Host + g.Addon; about != "" {
		return NewID(KindGate, string(g.Kind)+"/"+about)
	}
	return NewID(KindGate, string(g.Kind))
}

func (g Gate) Queries() []fact.Query { return g.Asks }

// Diff never reports a change. Package plan decides whether the health check runs.
func (g Gate) Diff(fact.Set) (Change, error) { return Change{Action: NoOp}, nil }
