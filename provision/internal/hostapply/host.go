package hostapply

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Hostname writes /etc/hostname and sets the running hostname.
func Hostname(ctx context.Context, t *step.Task, h resource.Hostname) (fact.Record, error) {
	w := fleet.FileWrite{Path: "/etc/hostname", Content: []byte(h.Name + "\n"), Own: resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"}}
	return t.Change.Record, t.Machine.Write(ctx, ssh.Command{
		Label:  t.Label,
		Script: fleet.ScriptHeader + fleet.PlaceScript(w, "sent") + "hostname -- " + shell.Quote(h.Name) + "\n",
		Stdin:  w.Content,
		Root:   true,
	})
}

// Sysctl sets a parameter in the running kernel.
func Sysctl(ctx context.Context, t *step.Task, s resource.Sysctl) (fact.Record, error) {
	// Write directly, without sysctl(8), so that the kernel's error is reported.
	file, err := probe.SysctlPath(s.Key)
	if err != nil {
		return fact.Record{}, err
	}
	write := fmt.Sprintf("printf '%%s\\n' %s > %s\n", shell.Quote(s.Value), shell.Quote("/proc/sys/"+file))
	if s.AtLeast {
		// The value is a minimum, so don't lower it if another program has raised it since the
		// plan.
		write = fmt.Sprintf("[ \"$(cat %s)\" -ge %s ] 2>/dev/null || %s", shell.Quote("/proc/sys/"+file), shell.Quote(s.Value), write)
	}
	return t.Change.Record, t.Machine.Script(ctx, t.Label, write)
}

// Module loads a kernel module.
func Module(ctx context.Context, t *step.Task, m resource.Module) (fact.Record, error) {
	return t.Change.Record, t.Machine.Script(ctx, t.Label, "piped modprobe -- "+shell.Quote(m.Name)+"\n")
}
