package step

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

// If etcd's member list changed after the plan was made, the plan is reported as stale.
func TestChangedMemberListIsStale(t *testing.T) {
	err := Stale(fmt.Errorf("add wudang: %w", cluster.ErrMoved))
	if !errors.Is(err, fleet.ErrStale) || !errors.Is(err, cluster.ErrMoved) {
		t.Errorf("%v", err)
	}
	if err := Stale(errors.New("no")); errors.Is(err, fleet.ErrStale) {
		t.Errorf("%v is stale", err)
	}
	if Stale(nil) != nil {
		t.Error("nothing is stale")
	}
}
