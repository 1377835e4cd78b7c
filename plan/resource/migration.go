package resource

import "github.com/kinstall/kinstall/plan/fact"

// Migration is a step of the migration from a built-in pod network to Cilium. The cluster's step
// installs Cilium next to the old network. A node's step moves the node's pods to Cilium, and its
// Rollout names the node to drain.
type Migration struct {
	Release Release // in the cluster's step
	Checks  []Gate  // they must pass before the next step starts
}

func (Migration) ID() ID { return NewID(KindMigration, "cilium") }

func (Migration) Queries() []fact.Query { return nil }

// Diff always reports a change, because a plan has this resource only where work remains.
func (Migration) Diff(fact.Set) (Change, error) { return Change{Action: Update}, nil }
