// Package rotate plans `kinstall rotate`.
package rotate

import (
	"github.com/kinstall/kinstall/plan/internal/apply"
)

// Planner returns the planner for one stage of the rotation of a CA. The stage itself is part of
// the compiled plan, because the pki directory records it.
//
// A CA that expires soon does not block its own rotation. Defects are not repaired by restarts: a
// rotation moves to its next stage only when the plan has no other changes, so a restart that does
// not fix the defect would stop the rotation for good.
func Planner(ca string) apply.Ordinary { return apply.Ordinary{ReplacedCA: ca, NoRestarts: true} }
