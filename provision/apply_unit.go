package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

func applyUnit(ctx context.Context, t *task, u resource.Unit) (fact.Record, error) {
	digests, err := t.inputDigests(u.Inputs)
	if err != nil {
		return fact.Record{}, err
	}
	digests = u.Recorded(digests)
	verb := "restart" // "systemctl restart" also starts a stopped unit, so it works for new and for changed units
	switch t.item.Change.Action {
	case resource.Reload:
		verb = "reload-or-restart"
	case resource.Update: // the unit is running and only needs to be enabled
		verb = ""
	}
	read := service.DaemonReload
	// A new unit can often skip daemon-reload, but not if a package installs the unit. systemd then
	// loads the unit before kinstall writes the drop-ins, and some systemd versions don't notice
	// the new drop-ins (https://github.com/systemd/systemd/issues/31752).
	packaged := slices.ContainsFunc(u.Inputs, func(i resource.Input) bool { _, is := i.(resource.Package); return is })
	if found, err := t.facts().Unit(u.Name); err == nil && found.LoadState == "not-found" && !packaged {
		read = service.DaemonReloadForNewUnit(u.Name)
	}
	script := u.BeforeStart + t.handOverScript(u) + service.RestartScript(u.Name, verb, u.NoBlock, read)
	if verb == "restart" {
		script = service.StopControlPlaneScript(t.item.Step, "") + script
	}
	if t.item.Change.RestartsContainers() {
		script = service.StopContainers + script
	}
	for _, idle := range u.Idle {
		script = service.DisableScript(idle) + script
	}
	for _, old := range u.Replaces {
		script = service.ReplaceScript(script, u.Name, old)
	}
	if u.Docker != nil {
		script += service.StartContainers
		if u.Docker.Bridge != "" {
			script += fmt.Sprintf(service.BridgeCheck, resource.DockerBridge, shell.Quote(u.Docker.Bridge))
		}
	}
	record := fact.Record{Inputs: digests}
	err = t.startAndRecord(ctx, service.SELinuxScript(u.Allowed)+script, record)
	if errors.As(err, new(*ssh.ExitError)) {
		err = withDenial(ctx, t.executor.Fleet, err, []resource.Process{{Host: t.item.Step.Host, Unit: u.Name}})
	}
	return record, err
}

func removeUnit(ctx context.Context, t *task, o resource.Orphan) error {
	name := shell.Quote(o.Was.Name())
	// reset-failed keeps systemd from listing the removed unit as failed forever.
	return t.machine.Script(ctx, t.label(), fmt.Sprintf(
		"if [ \"$(systemctl show -p LoadState --value -- %[1]s)\" != not-found ]; then systemctl disable --now --quiet -- %[1]s; systemctl reset-failed -- %[1]s 2>/dev/null || true; fi\n", name))
}

// startAndRecord runs a script that starts a service. The same script also writes the service's
// record to the host's state file, so that the next apply does not restart the service if kinstall
// crashes.
//
// In two cases the script does not write the record, because the change may still be rolled back:
// during a rolling update, and in a step with automatic rollback.
func (t *task) startAndRecord(ctx context.Context, script string, record fact.Record) error {
	if t.batch == nil || t.item.RevertsItself() {
		return t.machine.Script(ctx, t.label(), script)
	}
	record.Unproven = t.item.Step.Rollout != nil
	part := &fleet.ScriptPart{Command: fleet.Command(t.label(), fleet.ScriptHeader+script), Records: map[resource.ID]fact.Record{t.item.Step.Resource.ID(): record}}
	_, err := t.machine.ChangeTogether(ctx, part)
	t.recorded = part.Recorded
	return err
}
