package provision

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
)

// fakeNodes is a fake for cordoning and draining nodes. It records the calls.
type fakeNodes struct {
	checks *fakeChecks                                  // records the calls
	theirs bool                                         // someone else has cordoned the nodes
	drains func(ctx context.Context, node string) error // result of a drain
}

func (n *fakeNodes) Cordon(_ context.Context, node, why string) (bool, error) {
	n.checks.note("cordon " + node + " for a " + why)
	return !n.theirs, nil
}

func (n *fakeNodes) Uncordon(_ context.Context, node, why string) error {
	n.checks.note("uncordon " + node + " from a " + why)
	return nil
}

func (n *fakeNodes) Drain(ctx context.Context, node string, _ func(string)) error {
	n.checks.note("drain " + node)
	if n.drains == nil {
		return nil
	}
	return n.drains(ctx, node)
}

func (n *fakeNodes) Remove(_ context.Context, node string) error {
	n.checks.note("remove " + node)
	return nil
}

// fleetToDrain returns a fleet with one service on each host, and a delta that drains each node and
// updates its service.
func fleetToDrain(t *testing.T, hosts ...string) (*testFleet, *fakeHosts, *plan.Delta) {
	t.Helper()
	f := newFleet(t, fleet.Options{}, hosts...)
	s := fakes(f)
	for _, host := range hosts {
		f.add(plan.Step{Host: host, Resource: named(host), Rollout: &plan.Rollout{Group: "kubelet-workers", Evacuate: host}})
	}
	delta := f.everything(t)
	for i := range delta.Items {
		delta.Items[i].Change.Action = resource.Restart
		turnOf(delta, i)
	}
	return f, s, delta
}

// A rolling update drains a node before it changes the node's service. It uncordons the node when
// the service is healthy, or if the service was not changed after all.
func TestRollingUpdateDrainsTheNode(t *testing.T) {
	broken, forbidden := errors.New("no answer"), errors.New("the disruption budget web needs 2 healthy pods")
	for _, c := range []struct {
		name    string
		theirs  bool
		works   []error // result of each health check
		drains  error
		want    []string
		touched int
	}{
		{name: "healthy",
			want:    []string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan", "after kubelet-workers", "uncordon huashan from a turn"},
			touched: 1},
		{name: "unhealthy and rolled back", works: []error{broken, nil},
			want:    []string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan", "after kubelet-workers", "after kubelet-workers", "uncordon huashan from a turn"},
			touched: 1},
		// The node stays cordoned after a failed rollback, because pods can't run there.
		{name: "the rollback fails", works: []error{broken, broken},
			want:    []string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan", "after kubelet-workers", "after kubelet-workers"},
			touched: 1},
		{name: "a budget forbids it", drains: forbidden,
			want: []string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan", "uncordon huashan from a turn"}},
		{name: "the node is already cordoned", theirs: true,
			want:    []string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan", "after kubelet-workers"},
			touched: 1},
		{name: "a budget forbids it, and the node is already cordoned", theirs: true, drains: forbidden,
			want: []string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, s, delta := fleetToDrain(t, "huashan")
			looks := 0
			checks := &fakeChecks{works: func(plan.Rollout, check.Processes) error {
				looks++
				if looks > len(c.works) {
					return nil
				}
				return c.works[looks-1]
			}}
			e := f.executor()
			e.checks = checks
			e.nodes = &fakeNodes{checks: checks, theirs: c.theirs, drains: func(context.Context, string) error {
				if len(s.begun()) > 0 {
					t.Error("the member was touched before its node was drained")
				}
				return c.drains
			}}
			_, err := e.Apply(t.Context(), delta)
			switch {
			case c.drains != nil:
				if !errors.Is(err, c.drains) || !strings.Contains(err.Error(), "not changed: ") {
					t.Errorf("Apply: %v", err)
				}
			case c.works != nil:
				if !errors.Is(err, broken) {
					t.Errorf("Apply: %v", err)
				}
			case err != nil:
				t.Errorf("Apply: %v", err)
			}
			if diff := cmp.Diff(c.want, checks.asked); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if got := len(s.begun()); got != c.touched {
				t.Errorf("the member was touched %d times, not %d", got, c.touched)
			}
		})
	}
}

// A node that is down is not drained, because its kubelet could not stop its pods.
func TestRollingUpdateDoesNotDrainANodeThatIsDown(t *testing.T) {
	f, _, delta := fleetToDrain(t, "huashan")
	delta.Turns[0].Down = true
	checks := &fakeChecks{}
	e := f.executor()
	e.checks, e.nodes = checks, &fakeNodes{checks: checks}
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"after kubelet-workers"}, checks.asked); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// An interrupt cancels a waiting drain. The node is uncordoned and nothing is changed.
func TestDrainIsAborted(t *testing.T) {
	f, s, delta := fleetToDrain(t, "huashan", "hengshan")
	ctx, interrupt := context.WithCancel(t.Context())
	checks := &fakeChecks{}
	e := f.executor()
	e.checks = checks
	e.nodes = &fakeNodes{checks: checks, drains: func(ctx context.Context, _ string) error {
		interrupt()
		<-ctx.Done()
		if context.Cause(ctx).Error() != "interrupted" {
			t.Errorf("the drain ends because of %v", context.Cause(ctx))
		}
		return context.Cause(ctx)
	}}
	report, err := e.Apply(ctx, delta)
	if !errors.Is(err, ErrInterrupted) {
		t.Errorf("Apply: %v", err)
	}
	for id, kind := range outcomes(report) {
		if kind != Skipped {
			t.Errorf("%s: %s", id, kind)
		}
	}
	if diff := cmp.Diff([]string{"before kubelet-workers", "cordon huashan for a turn", "drain huashan", "uncordon huashan from a turn"}, checks.asked); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if len(s.begun()) > 0 {
		t.Errorf("touched %v", s.begun())
	}
}

// A drained node is uncordoned if its update is skipped because the rolling update failed on
// another node.
func TestSkippedNodeIsUncordoned(t *testing.T) {
	f, s, delta := fleetToDrain(t, "huashan", "hengshan", "songshan")
	f.inventory.Rollout.Workers = inventory.Batch{Hosts: 2}
	// hengshan fails during the drain of songshan. The drain ends only when hengshan is rolled back,
	// because then the executor knows of the failure.
	draining, rolledBack := make(chan struct{}), make(chan struct{})
	failed := false
	checks := &fakeChecks{}
	checks.works = func(r plan.Rollout, _ check.Processes) error {
		if r.Evacuate != "hengshan" {
			return nil
		}
		if failed {
			close(rolledBack)
			return nil
		}
		<-draining
		failed = true
		return errors.New("no answer")
	}
	e := f.executor()
	e.checks = checks
	e.nodes = &fakeNodes{checks: checks, drains: func(_ context.Context, node string) error {
		if node == "songshan" {
			close(draining)
			<-rolledBack
		}
		return nil
	}}
	report, err := e.Apply(t.Context(), delta)
	if err == nil || !strings.Contains(err.Error(), "no answer") {
		t.Errorf("Apply: %v", err)
	}
	if kind := outcomes(report)[delta.Items[2].Step.ID()]; kind != Skipped {
		t.Errorf("songshan: %s", kind)
	}
	if touched := s.begun(); len(touched) != 2 {
		t.Errorf("touched %v", touched)
	}
	lifted := map[string]int{}
	for _, what := range checks.asked {
		if strings.HasPrefix(what, "uncordon ") {
			lifted[what]++
		}
	}
	if diff := cmp.Diff(map[string]int{"uncordon huashan from a turn": 1, "uncordon hengshan from a turn": 1, "uncordon songshan from a turn": 1}, lifted); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
