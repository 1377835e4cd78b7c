package plan

import (
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
)

// The type `forgetting` simulates a pki directory whose etcd CA is in the last stage of a rotation.
type forgetting struct{ testCA }

func (forgetting) Stage(name string) resource.Stage {
	if name == AuthorityEtcd {
		return resource.StageForget
	}
	return ""
}

// The old CA is deleted from the pki directory only after it has been removed from all hosts. If
// the apply is interrupted before that, the next apply can still finish the rotation.
func TestOldCAIsRemovedLocallyLast(t *testing.T) {
	a, other := newTestCA(t), newTestCA(t)
	inv := load(t, "lab")
	before, p := compileWith(t, inv, a), compileWith(t, inv, forgetting{other})
	d := p.Diff(becomes(t, a, before, p))
	steps := ordered(t, d)
	if want := NewStepID(Operator, resource.Authority{Name: AuthorityEtcd}.ID()); len(steps) < 10 || slices.Index(steps, want) != len(steps)-1 {
		t.Errorf("%s is not the last one: %v", want, steps)
	}
	keepsPhases(t, d, d.Graph())
}
