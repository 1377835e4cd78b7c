package resource

import (
	"github.com/kinstall/kinstall/plan/fact"
)

// Gate is a health check that must pass before its dependent steps start. It changes nothing, and
// runs only if one of its dependencies changes.
type Gate struct {
	Check
	// Watches lists processes to monitor during the wait. If one of them fails, the wait ends
	// early.
	Watches []Process
	// Without lists the etcd members on skipped hosts. CheckEtcd does not query these members, but
	// still requires a healthy quorum.
	Without []string
	// Asks lists queries to the cluster. Their answers show at plan time whether the check would
	// currently fail.
	Asks []fact.Query
}

func (g Gate) ID() ID {
	if about := g.Host + g.Addon; about != "" {
		return NewID(KindGate, string(g.Kind)+"/"+about)
	}
	return NewID(KindGate, string(g.Kind))
}

func (g Gate) Queries() []fact.Query { return g.Asks }

// Diff reports no change. Package plan decides whether the gate runs.
func (g Gate) Diff(fact.Set) (Change, error) { return Change{Action: NoOp}, nil }
