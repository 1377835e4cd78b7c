package drain

import (
	"context"
	_ "embed"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

// Reconfigure replaces a load balancer's configuration and reloads it.
func Reconfigure(ctx context.Context, f *fleet.Fleet, d plan.Drain, from, to []byte) error {
	m, err := f.Connect(ctx, d.Host)
	if err != nil {
		return err
	}
	return m.WriteFile(ctx, fleet.FileWrite{
		Label: "change " + d.File.Path, Path: d.File.Path, Content: to, Own: d.File.Own(), Before: resource.SHA256(from), Test: d.File.Test,
		Then: reloadScript(d.Unit),
	})
}

// reloadScript returns a script that reloads a load balancer and waits until the old processes stop
// accepting connections. The old processes keep accepting briefly after the reload, and would send
// clients to the backend server that is about to stop.
//
// For nginx, the script waits up to 5 s until each old worker shows "shutting down" in its process
// title. For HAProxy, the old process listens until the new process has started to listen. This
// handover takes milliseconds and can't be detected, so the script sleeps for one second.
func reloadScript(unit string) string {
	return shell.Set("unit", unit) + reloadAndWait
}

//go:embed reload.sh
var reloadAndWait string
