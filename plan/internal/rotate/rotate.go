// Package rotate plans `kinstall rotate`.
package rotate

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/resource"
)

// Planner plans one stage of the rotation of a CA. The stage itself is part of the compiled plan,
// because the pki directory records it.
type Planner struct{ apply.Ordinary }

// New returns the planner for a CA.
//
// A CA that expires soon does not block its own rotation. Defects are not repaired by restarts: a
// rotation moves to its next stage only when the plan has no other changes, so a restart that does
// not fix the defect would stop the rotation for good.
func New(ca string) Planner { return Planner{apply.Ordinary{ReplacedCA: ca, NoRestarts: true}} }

// restartStage returns the number of the stage before which the workloads restart. It returns 0 if
// that is neither the plan's stage nor a later one.
func (p Planner) restartStage(v model.View) int {
	stages := map[string][]resource.Stage{
		layout.AuthorityKubernetes:     {resource.StageTrust, resource.StageSign},
		layout.AuthorityServiceAccount: {resource.StageTrust, resource.StageSign, resource.StageForget},
	}[p.ReplacedCA]
	for _, s := range v.Plan.ByHost[model.Operator] {
		if ca, ok := s.Resource.(resource.Authority); ok && slices.Contains(stages, ca.Stage) {
			return len(stages)
		}
	}
	return 0
}

// LaterQueries asks for the workloads if the rotation will restart them.
func (p Planner) LaterQueries(v model.View) []fact.Query {
	queries := p.Ordinary.LaterQueries(v)
	if p.restartStage(v) > 0 {
		queries = append(queries, fact.Query{Kind: fact.KindRestarts})
	}
	return queries
}

// Diff announces the restart of the workloads from the first stage on, because a rotation can't be undone.
func (p Planner) Diff(v model.View) *apply.Delta {
	d, stage := p.Ordinary.Diff(v), p.restartStage(v)
	if stage == 0 {
		return d
	}
	when := fmt.Sprint("before stage ", stage)
	d.Risks = append(d.Risks, model.Problem{Code: "rotation-restarts-workloads", Host: model.Cluster,
		Summary: "each workload whose pods have a service account token must restart " + when, Hint: "kinstall restarts them, unless you add -keep-pods"})
	if restarts, err := v.Observed.Cluster.Restarts(); err == nil && d.KnowsWorkloads(restarts.Placement) {
		d.Risks = append(d.Risks, d.Precautions(nil)...)
		effects, problems := workload.ForecastRestarts(restarts, when)
		d.Workloads, d.Problems = append(d.Workloads, effects...), append(d.Problems, problems...)
	}
	return d
}
