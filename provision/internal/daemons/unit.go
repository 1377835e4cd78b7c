// Package daemons starts units and static pods, and provides the certificates and keys that need
// the cooperation of a running kubelet or API server.
package daemons

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Appliers makes the changes of one apply.
type Appliers struct {
	*step.Session
	Tokens Tokens
	// Displace returns the script that stops another installer's version of a task's service, or "".
	Displace func(*step.Task) string
	// HasRead and AwaitKubeletStart are the methods of check.Cluster.
	HasRead           func(ctx context.Context, host, digest string, since time.Time) error
	AwaitKubeletStart func(ctx context.Context, kubelet resource.Process, report func(string)) error

	bootstrapTokens bootstrapTokens
	manifestLocks   sync.Map // by host
}

// Unit starts, restarts, reloads or enables a unit.
func (ap *Appliers) Unit(ctx context.Context, t *step.Task, u resource.Unit) (fact.Record, error) {
	if !ap.rollsControlPlaneKubelet(t, u) {
		return ap.changeUnit(ctx, t, u)
	}
	lock := ap.manifestLock(t.Step.Host)
	lock.Lock()
	defer lock.Unlock()
	record, err := ap.changeUnit(ctx, t, u)
	if err != nil {
		return record, err
	}
	return record, ap.AwaitKubeletStart(ctx, resource.Process{Host: t.Step.Host, Unit: u.Name}, t.Report)
}

func (ap *Appliers) changeUnit(ctx context.Context, t *step.Task, u resource.Unit) (fact.Record, error) {
	digests, err := ap.InputDigests(t, u.Inputs)
	if err != nil {
		return fact.Record{}, err
	}
	digests = u.Recorded(digests)
	verb := "restart" // "systemctl restart" also starts a stopped unit, so it works for new and for changed units
	switch t.Change.Action {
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
	if found, err := t.Facts.Unit(u.Name); err == nil && found.LoadState == "not-found" && !packaged {
		read = service.DaemonReloadForNewUnit(u.Name)
	}
	script := u.BeforeStart + ap.Displace(t) + service.RestartScript(u.Name, verb, u.NoBlock, read)
	if verb == "restart" {
		script = service.StopControlPlaneScript(t.Step, "") + script
	}
	if t.Change.RestartsContainers() {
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
	err = startAndRecord(ctx, t, service.SELinuxScript(u.Allowed)+script, record)
	if errors.As(err, new(*ssh.ExitError)) {
		err = check.WithDenial(ctx, ap.Fleet, err, []resource.Process{{Host: t.Step.Host, Unit: u.Name}})
	}
	return record, err
}

// RemoveUnit stops and disables a unit.
func (ap *Appliers) RemoveUnit(ctx context.Context, t *step.Task, o resource.Orphan) error {
	name := shell.Quote(o.Was.Name())
	// reset-failed keeps systemd from listing the removed unit as failed forever.
	return t.Machine.Script(ctx, t.Label, fmt.Sprintf(
		"if [ \"$(systemctl show -p LoadState --value -- %[1]s)\" != not-found ]; then systemctl disable --now --quiet -- %[1]s; systemctl reset-failed -- %[1]s 2>/dev/null || true; fi\n", name))
}

// startAndRecord runs a script that starts a service. The same script also writes the service's
// record to the host's state file, so that the next apply does not restart the service if kinstall
// crashes.
//
// In two cases the script does not write the record, because the change may still be rolled back:
// during a rolling update, and in a step with automatic rollback.
func startAndRecord(ctx context.Context, t *step.Task, script string, record fact.Record) error {
	if t.Batch == nil || t.Item().RevertsItself() {
		return t.Machine.Script(ctx, t.Label, script)
	}
	record.Unproven = t.Step.Rollout != nil
	part := &fleet.ScriptPart{Command: fleet.Command(t.Label, fleet.ScriptHeader+script), Records: map[resource.ID]fact.Record{t.Step.Resource.ID(): record}}
	_, err := t.Machine.ChangeTogether(ctx, part)
	t.Recorded = part.Recorded
	return err
}
