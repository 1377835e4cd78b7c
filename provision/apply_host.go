package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

func applyHostname(ctx context.Context, t *task, h resource.Hostname) (fact.Record, error) {
	w := fleet.FileWrite{Path: "/etc/hostname", Content: []byte(h.Name + "\n"), Own: resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"}}
	return t.item.Change.Record, t.machine.Write(ctx, ssh.Command{
		Label:  t.label(),
		Script: fleet.ScriptHeader + fleet.PlaceScript(w, "sent") + "hostname -- " + shell.Quote(h.Name) + "\n",
		Stdin:  w.Content,
		Root:   true,
	})
}

func applySysctl(ctx context.Context, t *task, s resource.Sysctl) (fact.Record, error) {
	// Write directly, without sysctl(8), so that the kernel's error is reported.
	file, err := probe.SysctlPath(s.Key)
	if err != nil {
		return fact.Record{}, err
	}
	write := fmt.Sprintf("printf '%%s\\n' %s > %s\n", shell.Quote(s.Value), shell.Quote("/proc/sys/"+file))
	if s.AtLeast {
		// Another program may have raised the value since it was observed.
		write = fmt.Sprintf("[ \"$(cat %s)\" -ge %s ] 2>/dev/null || %s", shell.Quote("/proc/sys/"+file), shell.Quote(s.Value), write)
	}
	return t.item.Change.Record, t.machine.Script(ctx, t.label(), write)
}

func applyModule(ctx context.Context, t *task, m resource.Module) (fact.Record, error) {
	return t.item.Change.Record, t.machine.Script(ctx, t.label(), "modprobe -- "+shell.Quote(m.Name)+"\n")
}
