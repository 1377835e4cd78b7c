package hostapply

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// RemoveLink deletes a network interface if it exists.
func RemoveLink(ctx context.Context, t *step.Task, o resource.Orphan) error {
	name := shell.Quote(o.Was.Name())
	return t.Machine.Script(ctx, t.Label, fmt.Sprintf(
		"if ip link show dev %[1]s >/dev/null 2>&1; then ip link del dev %[1]s; fi\n", name))
}

// PodMTU sets the MTU of a bridge, its ports and their peer interfaces in the pods. The kernel
// adapts existing TCP connections to the new size.
func PodMTU(ctx context.Context, t *step.Task, m resource.PodMTU) (fact.Record, error) {
	return t.Change.Record, t.Machine.Script(ctx, t.Label, shell.Set("bridge", m.Bridge, "mtu", strconv.Itoa(m.MTU))+podMTUScript)
}

//go:embed pod_mtu.sh
var podMTUScript string
