package hostapply

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// SwapOff turns swap off and keeps it off after a reboot.
func SwapOff(ctx context.Context, t *step.Task, _ resource.SwapOff) (fact.Record, error) {
	script := "swapoff -a\n"
	if services := t.Change.Removes; len(services) > 0 {
		script = fmt.Sprintf("systemctl disable --now --quiet -- %s\n", shell.Join(services...)) + script
	}
	if len(t.Facts.Host.SwapUnits) > 0 {
		// Make systemd load the drop-in that disables the swap units (resource.SwapDropIn).
		script = "systemctl daemon-reload\n" + script
	}
	if err := t.Machine.Script(ctx, t.Label, script); err != nil {
		return fact.Record{}, err
	}
	if text := t.Change.Text; text != nil {
		if err := t.Machine.WriteFile(ctx, fleet.FileWrite{
			Label: t.Label, Path: "/etc/fstab", Content: []byte(text.After), Before: t.Change.Evidence, LikeBefore: true,
		}); err != nil {
			return fact.Record{}, err
		}
	}
	return t.Change.Record, nil
}
