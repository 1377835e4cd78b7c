package provision

import (
	"fmt"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision/internal/drain"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
	"github.com/kinstall/kinstall/provision/internal/software"
)

// EventKind describes what happened to a step.
type EventKind string

// The kinds of events, in the order in which they can occur.
const (
	Started  EventKind = "started"
	Progress EventKind = "progress" // progress of a transfer or a wait; see Event.Text
	Finished EventKind = "finished"
	Failed   EventKind = "failed"
	// RolledBack means that the step was applied in a rolling update, and was rolled back because
	// the update failed.
	RolledBack EventKind = "rolled-back"
	Skipped    EventKind = "skipped" // an earlier step failed, or the run was interrupted
)

// Displays recognize these texts of Progress events.
const (
	// AwaitsUpdate means that the step has nothing to do until the rolling update of its service continues.
	AwaitsUpdate = "waiting for the rolling update"
	// AboutWorkloads begins each text about the user's workloads.
	AboutWorkloads = drain.Topic
	// AsAnnounced ends each notice about an outage that the plan has announced.
	AsAnnounced = endpoints.AsAnnounced
)

// Event is one progress message of an apply. Events of one step arrive in order; events of
// different steps interleave.
type Event struct {
	Kind    EventKind
	Item    plan.Item
	Text    string // a progress message, such as "uploading 12.1 of 35.0 MB" or "2 of 3 members healthy"
	Err     error  // set for Failed; also set for Skipped if the rolling update stopped after an earlier failure
	Elapsed time.Duration
	// Total is the number of the host's steps that make a change, and Done is how many of these
	// steps have ended. Skipped steps never count as done.
	Done, Total int
}

// Result is the outcome of one step that makes a change.
type Result struct {
	Item    plan.Item
	Kind    EventKind // Finished, Failed, RolledBack or Skipped
	Err     error     // set for Failed; also set for Skipped if the rolling update stopped after an earlier failure
	Elapsed time.Duration
	Turn    plan.StepID // if the step was part of a rolling update, the step of the updated service; otherwise ""
}

// Report is the result of an apply.
type Report struct {
	Results     []Result // in the order of completion
	Elapsed     time.Duration
	Interrupted bool
	// Connections and Execs are the numbers of SSH connections and SSH commands. They include those
	// that read the hosts' state for the plan.
	Connections, Execs int
	// Services is nil unless the plan stops pods.
	Services *ServiceReport
	// Outdated lists the packages that an upgrade of packages has left.
	Outdated []OutdatedPackage
}

// OutdatedPackage is a package that has a newer version.
type OutdatedPackage = software.OutdatedPackage

// ServiceReport lists the Services that had no ready endpoint during a run.
type ServiceReport = endpoints.Report

// Count returns how many steps ended in the given way.
func (r *Report) Count(kind EventKind) int {
	n := 0
	for _, result := range r.Results {
		if result.Kind == kind {
			n++
		}
	}
	return n
}

// FailedError reports that steps failed. The Report lists each step with its error.
type FailedError struct {
	Failed, Skipped int
	First           error
}

func (e *FailedError) Error() string {
	switch {
	case e.Failed == 0:
		return fmt.Sprintf("all steps succeeded, but the changes could not be recorded: %v", e.First)
	case e.Failed == 1 && e.Skipped == 0:
		return fmt.Sprintf("1 step failed: %v", e.First)
	case e.Failed == 1:
		return fmt.Sprintf("1 step failed, %s not started: %v", english.Agree(e.Skipped, "that depends on it was", "that depend on it were"), e.First)
	default:
		return fmt.Sprintf("%d steps failed, %s not started; first error: %v", e.Failed, english.Agree(e.Skipped, "was", "were"), e.First)
	}
}

func (e *FailedError) Unwrap() error { return e.First }

// hostProgress counts a host's steps that make a change.
type hostProgress struct{ done, total int }

// emit updates the host's progress and calls Notify. Calls are serialized.
func (e *Executor) emit(event Event) {
	e.notify.Lock()
	defer e.notify.Unlock()
	p := e.progress[event.Item.Step.Host]
	if p != nil {
		if event.Kind == Finished || event.Kind == Failed || event.Kind == RolledBack {
			p.done++
		}
		event.Done, event.Total = p.done, p.total
	}
	if e.Notify != nil {
		if e.redact != nil {
			event.Text, event.Err = e.redact(event.Text), redact.Error(event.Err, e.redact)
		}
		e.Notify(event)
	}
}
