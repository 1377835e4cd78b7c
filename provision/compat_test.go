package provision

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/fleet"
)

// These assignments compile only if both names denote the same type.
var (
	_ *fleet.AccessError     = (*AccessError)(nil)
	_ *fleet.Authorities     = (*Authorities)(nil)
	_ *fleet.Deadlines       = (*Deadlines)(nil)
	_ *fleet.Decision        = (*Decision)(nil)
	_ *fleet.LockLostError   = (*LockLostError)(nil)
	_ *fleet.NoMajorityError = (*NoMajorityError)(nil)
	_ *fleet.RefusedError    = (*RefusedError)(nil)
)

func TestMovedNamesStillWork(t *testing.T) {
	e := Executor{Fleet: NewFleet(&inventory.Inventory{}, nil, Options{})}
	defer e.Fleet.Close()
	if o := e.Fleet.Options; o.Parallelism != DefaultParallelism || o.ConfirmTimeout != DefaultConfirmTimeout || o.RetakeTimeout != DefaultRetakeTimeout {
		t.Errorf("default options: %+v", o)
	}
	if !errors.Is(fmt.Errorf("step: %w", fleet.ErrStale), ErrStale) {
		t.Error("ErrStale does not match fleet.ErrStale")
	}
	if ScriptHeader == "" || ScriptHeader != fleet.ScriptHeader {
		t.Errorf("ScriptHeader is %q", ScriptHeader)
	}
	if err := Recover(func() error { panic("bug") }); !errors.As(err, new(*PanicError)) {
		t.Errorf("Recover returned %v, want a *PanicError", err)
	}
}
