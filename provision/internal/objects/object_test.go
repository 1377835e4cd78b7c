package objects

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// plannedAgainst returns the version of a Kubernetes object that the plan saw, so that apply can detect
// later changes. If the plan deferred the comparison until apply, it returns nil.
func TestObservedObject(t *testing.T) {
	o := resource.Object{APIVersion: "v1", Kind: "Service", Namespace: "kube-system", Name: "kube-dns"}
	facts := fact.NewSet(fact.Host{})
	facts.Put(o.Queries()[0].Key(), fact.Object{Exists: true, Live: "a"})
	observed := &plan.Delta{Observed: plan.Observed{Cluster: facts}}
	for name, tt := range map[string]struct {
		delta  *plan.Delta
		action resource.Action
		want   bool
	}{
		"seen":              {observed, resource.Update, true},
		"known after apply": {observed, resource.Deferred, false},
		"not observed":      {&plan.Delta{}, resource.Deferred, false},
	} {
		task := &step.Task{Step: &plan.Step{Host: plan.Cluster, Resource: o}, Change: &resource.Change{Action: tt.action}}
		if seen := New(&step.Session{Delta: tt.delta}, nil).plannedAgainst(task); (seen != nil) != tt.want || seen != nil && seen.Live != "a" {
			t.Errorf("%s: %+v", name, seen)
		}
	}
	err := step.Stale(fmt.Errorf("apply %s: spec: %w", o.ID(), cluster.ErrMoved))
	if !errors.Is(err, fleet.ErrStale) || !errors.Is(err, cluster.ErrMoved) || err.Error() != "apply object:v1/Service/kube-system/kube-dns: spec: changed on the cluster since it was planned; plan again" {
		t.Errorf("error %v", err)
	}
}
