package provision

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

func applyUnit(ctx context.Context, t *task, u resource.Unit) (fact.Record, error) {
	digests, err := t.inputDigests(u.Inputs)
	if err != nil {
		return fact.Record{}, err
	}
	digests = u.Recorded(digests)
	verb := "restart" // starts what does not run, and reads changed units either way
	switch t.item.Change.Action {
	case resource.Reload:
		verb = "reload-or-restart"
	case resource.Update: // runs as it should; only not enabled
		verb = ""
	}
	read := readUnits
	// One that came with a package was read before its drop-ins were written, and some
	// versions of systemd don't notice (https://github.com/systemd/systemd/issues/31752).
	packaged := slices.ContainsFunc(u.Inputs, func(i resource.Input) bool { _, is := i.(resource.Package); return is })
	if found, err := t.facts().Unit(u.Name); err == nil && found.LoadState == "not-found" && !packaged {
		read = readNewUnit(u.Name)
	}
	script := u.BeforeStart + restartScript(u.Name, verb, u.NoBlock, read)
	if t.item.Change.RestartsContainers() {
		script = stopContainers + script
	}
	for _, idle := range u.Idle {
		script = idleScript(idle) + script
	}
	for _, old := range u.Replaces {
		script = replaceScript(script, u.Name, old)
	}
	if u.Docker != nil {
		script += startContainers
		if u.Docker.Bridge != "" {
			script += fmt.Sprintf(bridgeCheck, resource.DockerBridge, shell.Quote(u.Docker.Bridge))
		}
	}
	record := fact.Record{Inputs: digests}
	return record, t.startAndRecord(ctx, allowScript(u.Allowed)+script, record)
}

// allowScript has SELinux let a program do what is expected of it. Each change of the
// policy takes seconds: what is allowed already is left alone.
func allowScript(a resource.Allowed) string {
	if len(a.Booleans)+len(a.Ports) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("if selinux; then\n")
	for _, name := range a.Booleans {
		fmt.Fprintf(&b, "\tcase $(getsebool %[1]s) in *' on') ;; *) setsebool -P %[1]s on || exit ;; esac\n", shell.Quote(name))
	}
	if len(a.Ports) > 0 {
		b.WriteString("\tports=$(semanage port -l | sed -n 's/^http_port_t *tcp *//p' | tr -d , | tr '\\n' ' ') || exit\n")
	}
	for _, port := range a.Ports {
		fmt.Fprintf(&b, "\tcase \" $ports \" in *' %[1]d '*) ;; *) semanage port -a -t http_port_t -p tcp %[1]d 2>/dev/null || semanage port -m -t http_port_t -p tcp %[1]d || exit ;; esac\n", port)
	}
	b.WriteString("fi\n")
	return b.String()
}

// readUnits makes systemd read the files of all units anew. What it says of its own
// knowledge (NeedDaemonReload) is no reason not to: a file that was put back with its
// time of before does not count as changed.
const readUnits = "systemctl daemon-reload || exit\n"

// readNewUnit does it for a unit that there was not when the host was observed. What
// systemd knows of that one is what its files say, and reading those of all units
// with a dozen generators would be as much work as the rest of its start.
func readNewUnit(unit string) string {
	started := ""
	if name, ok := strings.CutSuffix(unit, ".timer"); ok {
		// A timer is refused while systemd remembers that there was no such service.
		started = fmt.Sprintf("[ \"$(systemctl show --property=LoadState --value -- %s)\" = loaded ] || %s", shell.Quote(name+".service"), readUnits)
	}
	return started + fmt.Sprintf(`known=0
for said in $(systemctl show --property=LoadState,UnitFileState,NeedDaemonReload -- %s); do
	case $said in LoadState=loaded | UnitFileState=enabled | NeedDaemonReload=no) known=$((known+1)) ;; esac
done
[ "$known" = 3 ] || %s`, shell.Quote(unit), readUnits)
}

// restartScript enables a unit, makes systemd read its files by a script, and does
// the verb to it: restart, reload-or-restart, or nothing if that is empty. It says
// itself when it ends: as a condition, a shell would go on after a failure.
func restartScript(unit, verb string, noBlock bool, read string) string {
	name, block := shell.Quote(unit), ""
	if noBlock {
		block = "--no-block"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "systemctl enable --no-reload --quiet -- %s || exit\n%s", name, read)
	if verb != "" {
		if read == readUnits { // there may have been one that failed often, and may be started again
			fmt.Fprintf(&b, "systemctl reset-failed -- %s 2>/dev/null || true\n", name)
		}
		fmt.Fprintf(&b, "if ! systemctl %s %s -- %s; then\n", block, verb, name)
		// What systemd knows of the failure, for a person who can't log in now.
		fmt.Fprintf(&b, "\tsystemctl --no-pager --lines=0 status -- %s >&2 || true\n", name)
		fmt.Fprintf(&b, "\tjournalctl --no-pager --lines=20 --output=cat --unit=%s >&2 || true\n\texit 1\nfi\n", name)
	}
	return b.String()
}

// idleScript sees to it that a unit does not run.
func idleScript(unit string) string {
	return fmt.Sprintf("systemctl disable --now --quiet -- %s || exit\n", shell.Quote(unit))
}

// replaceScript starts a unit beside one that listens at the same port, which
// listens no longer from then on. Where the other one doesn't let anybody listen
// beside it, it has to go first; it comes back if the unit does not start even then.
func replaceScript(start, unit string, old resource.Replaced) string {
	return fmt.Sprintf(`start() {
%[1]s}
quit() {
	if systemctl is-active --quiet -- %[2]s; then systemctl kill --kill-who=main --signal=%[3]s -- %[2]s; fi
}
if (start); then
	quit
else
	quit
	if ! (start); then
		systemctl stop -- %[4]s
		systemctl restart -- %[2]s
		exit 1
	fi
fi
`, start, shell.Quote(old.Unit), shell.Quote(old.Quit), shell.Quote(unit))
}

// What a restart of Docker with its containers does around the restart itself.
// Which containers were stopped stands in a file, so that they are started
// also when the restart fails and another one follows. Those that remove
// themselves when they end can't be started again.
const (
	stopContainers = `for container in $(docker ps --quiet --no-trunc); do running="$container ${running-}"; done # oldest first
if [ -n "${running-}" ]; then
	printf '%s\n' $running >>/run/kinstall-stopped-containers
	docker stop $running >/dev/null
fi
`
	startContainers = `if [ -e /run/kinstall-stopped-containers ]; then
	lost=
	for container in $(cat /run/kinstall-stopped-containers); do
		if docker container inspect "$container" >/dev/null 2>&1 && ! docker start "$container" >/dev/null; then lost="$lost $container"; fi
	done
	if [ -n "$lost" ]; then echo "containers that do not start again:$lost" >&2; exit 1; fi
	rm -f /run/kinstall-stopped-containers
fi
`
	// bridgeCheck holds the daemon to what it was told.
	bridgeCheck = `case "$(ip -o -4 addr show dev %[1]s) " in
*" "%[2]s" "*) ;;
*) echo "%[1]s has not got the address "%[2]s >&2; exit 1 ;;
esac
`
)

func removeUnit(ctx context.Context, t *task, o resource.Orphan) error {
	name := shell.Quote(o.Was.Name())
	// How it ended matters no more: a failure would be listed for ever.
	return t.machine.Script(ctx, t.label(), fmt.Sprintf(
		"if [ \"$(systemctl show -p LoadState --value -- %[1]s)\" != not-found ]; then systemctl disable --now --quiet -- %[1]s; systemctl reset-failed -- %[1]s 2>/dev/null || true; fi\n", name))
}

// readDropIn has systemd read a drop-in that no unit is restarted for, if the unit runs:
// it would be said to be out of date until somebody did. For other files it is "".
// systemd has a link for each unit that runs, which takes no process to find out.
func readDropIn(file string) string {
	if !slices.Contains([]string{plan.DirectDropIn, plan.ProxyDropIn, plan.EtcdGuardDropIn}, path.Base(file)) {
		return ""
	}
	unit := shell.Quote(strings.TrimSuffix(path.Base(path.Dir(file)), ".d"))
	return fmt.Sprintf("if [ -L /run/systemd/units/invocation:%s ]; then place; systemctl daemon-reload; fi\n", unit)
}

// startAndRecord runs a script that starts a program, and has the same script record that in
// the host's state. It does not in a member's turn, which is recorded when the member was seen
// to work, nor where the host may undo the step.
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
