package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// applySwitch runs the idempotent script that configures all switches of a host.
func applySwitch(ctx context.Context, t *task, s resource.Switch) (fact.Record, error) {
	return t.item.Change.Record, t.machine.Script(ctx, t.label(), shell.Quote(s.Script)+"\n")
}

func removeSwitch(ctx context.Context, t *task, o resource.Orphan) error {
	// The bridge persists in the Open vSwitch database. Without Open vSwitch, there is no bridge to
	// delete.
	return t.machine.Script(ctx, t.label(), fmt.Sprintf(
		"if command -v ovs-vsctl >/dev/null; then ovs-vsctl -t 30 --if-exists del-br %s; fi\n", shell.Quote(o.Was.Name())))
}
