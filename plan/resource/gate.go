package resource

import (
	"github.com/kinstall/kinstall/plan/fact"
)

// Gate is a condition that must hold before what depends on it goes on. It
// changes nothing; it is waited for only when something before it changes.
type Gate struct {
	Check
	// Watches are the programs whose failure makes waiting vain.
	Watches []Process
	// Without are members of etcd that CheckEtcd does not ask, on hosts that are
	// left for later. A quorum must be healthy.
	Without []string
	// Asks are questions for the cluster whose answers tell, without waiting, that the
	// condition does not hold any more.
	Asks []fact.Query
}

func (g Gate) ID() ID {
	if about := g.Host + g.Addon; about != "" {
		return NewID(KindGate, string(g.Kind)+"/"+about)
	}
	return NewID(KindGate, string(g.Kind))
}

func (g Gate) Queries() []fact.Query { return g.Asks }

// Diff finds nothing: whether it is waited for is the plan's to say.
func (g Gate) Diff(fact.Set) (Change, error) { return Change{Action: NoOp}, nil }
