package check

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// After a rollback, a health check is required only if it passed before the change. The check that
// the process is running is always required.
func TestChecksOfARollback(t *testing.T) {
	runs := resource.Check{Kind: resource.CheckProcess, Process: resource.Process{Host: "emei", Unit: "nginx.service"}}
	held, newPort := resource.Check{Kind: resource.CheckHealthz, URL: "http://127.0.0.1:1/"}, resource.Check{Kind: resource.CheckEndpoint, Host: "emei", Text: "the new port answers"}
	r := plan.Rollout{After: []resource.Check{runs, held, newPort}}
	before := Processes{passing: map[resource.Check]bool{runs: true, held: true, newPort: false}}
	if diff := cmp.Diff([]resource.Check{runs, held}, before.Rollback(r).After); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got := before.Omitted(r); got != newPort.Text || AnyProcesses.Omitted(r) != "" {
		t.Errorf("the omitted checks are %q, and %q if none ran before", got, AnyProcesses.Omitted(r))
	}
	before.passing[runs] = false
	if diff := cmp.Diff([]resource.Check{runs, held}, before.Rollback(r).After); diff != "" {
		t.Errorf("its process is asked for in any case (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(r.After, AnyProcesses.Rollback(r).After); diff != "" {
		t.Errorf("nobody looked before (-want +got):\n%s", diff)
	}
	if len(r.After) != 3 {
		t.Errorf("the plan's own checks were changed: %v", r.After)
	}
}
