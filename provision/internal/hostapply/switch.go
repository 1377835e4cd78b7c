package hostapply

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Switch runs the idempotent script that configures all Open vSwitch bridges of a host.
func Switch(ctx context.Context, t *step.Task, s resource.Switch) (fact.Record, error) {
	return t.Change.Record, t.Machine.Script(ctx, t.Label, shell.Quote(s.Script)+"\n")
}

// RemoveSwitch deletes an Open vSwitch bridge.
func RemoveSwitch(ctx context.Context, t *step.Task, o resource.Orphan) error {
	// The bridge is stored in the Open vSwitch database, so delete it with ovs-vsctl. If Open
	// vSwitch is not installed, there is no bridge to delete.
	return t.Machine.Script(ctx, t.Label, fmt.Sprintf(
		"if command -v ovs-vsctl >/dev/null; then ovs-vsctl -t 30 --if-exists del-br %s; fi\n", shell.Quote(o.Was.Name())))
}
