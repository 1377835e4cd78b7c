package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

func applySwapOff(ctx context.Context, t *task, _ resource.SwapOff) (fact.Record, error) {
	script := "swapoff -a\n"
	if services := t.item.Change.Removes; len(services) > 0 {
		script = fmt.Sprintf("systemctl disable --now --quiet -- %s\n", shell.Join(services...)) + script
	}
	if len(t.facts().Host.SwapUnits) > 0 {
		script = "systemctl daemon-reload\n" + script // activates resource.SwapDropIn
	}
	if err := t.machine.Script(ctx, t.label(), script); err != nil {
		return fact.Record{}, err
	}
	if text := t.item.Change.Text; text != nil {
		if err := t.machine.WriteFile(ctx, fleet.FileWrite{
			Label: t.label(), Path: "/etc/fstab", Content: []byte(text.After), Before: t.item.Change.Evidence, LikeBefore: true,
		}); err != nil {
			return fact.Record{}, err
		}
	}
	return t.item.Change.Record, nil
}
