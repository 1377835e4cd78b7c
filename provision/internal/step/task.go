package step

import (
	"context"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Task holds the inputs of an applier for one step.
type Task struct {
	Label       string // names the step in errors and progress messages
	Step        *plan.Step
	Change      *resource.Change
	Facts       fact.Set       // the host's facts at plan time
	Machine     *fleet.Machine // nil for a step on the workstation or in the cluster
	Authorities fleet.Authorities
	Report      func(text string) // reports progress to the user
	Staged      string            // the path of the step's file if it is already on the host
	Batch       *batch.Step       // nil for an unbatched step or a rolling update

	// Recorded is set by an applier whose script has updated the host's state file.
	Recorded bool
}

// Item returns the task's step and change.
func (t *Task) Item() plan.Item { return plan.Item{Step: t.Step, Change: t.Change} }

// WithStepTimeout applies the timeout of a task to ctx.
func (s *Session) WithStepTimeout(ctx context.Context, t *Task) (context.Context, context.CancelFunc) {
	kind := t.Step.Resource.ID().Kind()
	if described, _ := resource.Describe(kind); t.Machine == nil || described.OwnTimeouts {
		return context.WithCancel(ctx) // local steps and API steps also have their own timeouts
	}
	limit := s.Fleet.Options.Deadlines.OfStep(kind)
	if kind == resource.KindArtifact || kind == resource.KindImage {
		// The files of a batch share one upload, so this file may have to wait for all the others.
		limit *= time.Duration(t.Batch.Size())
	}
	return ssh.WithTimeout(ctx, t.Machine.Host.Name, t.Label, limit)
}
