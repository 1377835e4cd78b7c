package provision

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
)

// The type faulty is a fleet.Authorities whose Issue method panics.
type faulty struct{ fleet.Authorities }

func (faulty) Issue(context.Context, resource.Certificate) (certificate, key []byte, err error) {
	var none []int
	return nil, nil, errors.New(string(rune(none[3])))
}

// A panic fails only its own step. Other steps continue.
func TestApplySurvivesAPanic(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	fakes(f)
	bad := f.step("shaolin", resource.Certificate{Path: "/test/bad.crt", Authority: plan.AuthorityEtcd, CommonName: "bad"})
	after := f.step("shaolin", named("after"), bad)
	free := f.step("wudang", named("free"))
	e := f.executor()
	e.Fleet.Authorities = faulty{e.Fleet.Authorities}
	var last Event
	e.Notify = func(event Event) {
		if event.Kind == Skipped {
			last = event
		}
	}
	report, err := e.Apply(t.Context(), f.everything(t))
	got := outcomes(report)
	if got[bad] != Failed || got[after] != Skipped || got[free] != Finished {
		t.Errorf("outcomes: %v", got)
	}
	if last.Done != 1 || last.Total != 2 {
		t.Errorf("a step that was not started counts as done: %d of %d", last.Done, last.Total)
	}
	var panicked *panics.Error
	if !errors.As(err, &panicked) || !strings.Contains(string(panicked.Stack), "panic_test.go") {
		t.Fatalf("Apply: %v", err)
	}
	if text := panicked.Error(); !strings.Contains(text, "index out of range") || strings.Contains(text, "goroutine") {
		t.Errorf("error: %s", text)
	}
}

// A panic in the final health check is an error with a stack trace.
func TestPanicsOutsideSteps(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	fakes(f)
	e := f.executor()
	e.checks = faultyChecks{}
	r := newRun(t.Context(), withDelta(e, f.everything(t)))
	r.started.add(plan.Item{Step: &plan.Step{Host: "shaolin", Resource: resource.Unit{Name: "x.service"}, Rollout: &plan.Rollout{}}})
	err := panics.Recover(func() error {
		r.verifyStarted()
		return nil
	})
	wantFault(t, err)
}

func wantFault(t *testing.T, err error) {
	t.Helper()
	var panicked *panics.Error
	if !errors.As(err, &panicked) || len(panicked.Stack) == 0 {
		t.Errorf("got %v", err)
	}
}

func withDelta(e *Executor, d *plan.Delta) *Executor {
	e.connect(d)
	return e
}

// faultyChecks panics in every method.
type faultyChecks struct{ check.Checker }
