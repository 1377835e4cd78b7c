package pipeline

import (
	"math"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
)

func TestRevertIsRememberedUntilSuccess(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	observe := func() plan.Observed {
		observed := plan.Observed{Hosts: map[string]plan.Observation{"a": {}, "b": {}}}
		recallApplies(observed)
		return observed
	}
	remember(appliedPath("a", plan.Observation{}, ".reverted"), "ffffffffffffffff") // as 91c90e71 did
	if hosts := observe().Hosts; hosts["a"].RevertedClusterID != math.MaxUint64 || hosts["b"].RevertedClusterID != 0 {
		t.Errorf("after a failed restore: %+v", hosts)
	}
	at := time.Unix(2000, 0)
	rememberApply(observe(), map[string]time.Time{"a": at})
	if a := observe().Hosts["a"]; a.RevertedClusterID != 0 || !a.Applied.Equal(at) {
		t.Errorf("after an apply that changed the host: %+v", a)
	}
}
