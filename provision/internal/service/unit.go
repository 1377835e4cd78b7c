// Package service builds the shell scripts that start, restart and replace systemd units and static
// pods. It runs nothing itself.
package service

import (
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// DaemonReload reloads all systemd unit files. The reload is unconditional, because systemd's
// NeedDaemonReload property misses a file that was restored with its old modification time.
const DaemonReload = "systemctl daemon-reload || exit\n"

// DaemonReloadForNewUnit is like DaemonReload, for a unit that did not exist at plan time. The
// script skips daemon-reload if systemd has already loaded the unit's current files. This saves
// time: on a host with a dozen systemd generators, a reload takes as long as starting the unit.
func DaemonReloadForNewUnit(unit string) string {
	started := ""
	if name, ok := strings.CutSuffix(unit, ".timer"); ok {
		// systemd refuses to start a timer if it has cached the timer's service as "not found".
		started = fmt.Sprintf("[ \"$(systemctl show --property=LoadState --value -- %s)\" = loaded ] || %s", shell.Quote(name+".service"), DaemonReload)
	}
	return started + fmt.Sprintf(`known=0
for said in $(systemctl show --property=LoadState,UnitFileState,NeedDaemonReload -- %s); do
	case $said in LoadState=loaded | UnitFileState=enabled | NeedDaemonReload=no) known=$((known+1)) ;; esac
done
[ "$known" = 3 ] || %s`, shell.Quote(unit), DaemonReload)
}

// RestartScript returns a script that enables a unit, reloads the unit files, and runs a systemctl
// command on the unit. The verb parameter is that command: "restart", "reload-or-restart", or ""
// for none. The last parameter is the script that reloads the unit files.
//
// The returned script exits explicitly on errors, because ReplaceScript runs it as the condition of
// an "if" statement, where set -e has no effect.
func RestartScript(unit, verb string, noBlock bool, read string) string {
	name, block := shell.Quote(unit), ""
	if noBlock {
		block = "--no-block"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "systemctl enable --no-reload --quiet -- %s || exit\n%s", name, read)
	if verb != "" {
		if read == DaemonReload {
			// The unit is not new, so earlier failures may have hit systemd's start limit. Reset
			// the unit's start counter.
			fmt.Fprintf(&b, "systemctl reset-failed -- %s 2>/dev/null || true\n", name)
		}
		fmt.Fprintf(&b, "if ! systemctl %s %s -- %s; then\n", block, verb, name)
		// Print the unit's status and log, because the user may be unable to log in and read them.
		fmt.Fprintf(&b, "\tsystemctl --no-pager --lines=0 status -- %s >&2 || true\n", name)
		fmt.Fprintf(&b, "\tjournalctl --no-pager --lines=20 --output=cat --unit=%s >&2 || true\n\texit 1\nfi\n", name)
	}
	return b.String()
}

// DisableScript stops and disables a unit.
func DisableScript(unit string) string {
	return fmt.Sprintf("systemctl disable --now --quiet -- %s || exit\n", shell.Quote(unit))
}

// ReplaceScript returns a script that replaces an old unit with a new unit that listens on the same
// port. The script starts the new unit, and then signals the old unit to stop listening. If the
// start fails, the old unit may be blocking the port, so the script signals the old unit and tries
// once more. If the second start fails too, the script restarts the old unit and fails.
func ReplaceScript(start, unit string, old resource.Replaced) string {
	return "start() {\n" + start + "}\n" + shell.Set("old_unit", old.Unit, "quit_signal", old.Quit, "new_unit", unit) + replaceScript
}

// These scripts stop Docker's containers before a restart of Docker, and start them again
// afterwards. The IDs of the stopped containers are saved in a file, so that a later run can still
// start them if this restart fails. Containers that remove themselves on exit can't be started
// again.
const (
	StopContainers = `for container in $(docker ps --quiet --no-trunc); do running="$container ${running-}"; done # oldest first
if [ -n "${running-}" ]; then
	printf '%s\n' $running >>/run/kinstall-stopped-containers
	docker stop $running >/dev/null
fi
`
	StartContainers = `if [ -e /run/kinstall-stopped-containers ]; then
	lost=
	for container in $(cat /run/kinstall-stopped-containers); do
		if docker container inspect "$container" >/dev/null 2>&1 && ! docker start "$container" >/dev/null; then lost="$lost $container"; fi
	done
	if [ -n "$lost" ]; then echo "containers that failed to restart:$lost" >&2; exit 1; fi
	rm -f /run/kinstall-stopped-containers
fi
`
	// BridgeCheck verifies that Docker's bridge has the configured address.
	BridgeCheck = `case "$(ip -o -4 addr show dev %[1]s) " in
*" "%[2]s" "*) ;;
*) echo "%[1]s does not have the address "%[2]s >&2; exit 1 ;;
esac
`
)

// DaemonReloadForDropIn returns a script that runs daemon-reload after kinstall writes a drop-in
// that does not cause a restart of its unit. Without the reload, systemd would report the running
// unit as out of date. For any other file, DaemonReloadForDropIn returns "".
//
// The script reloads only if the unit is running. It detects this from systemd's invocation
// symlink, which is faster than calling systemctl.
func DaemonReloadForDropIn(file string) string {
	if !slices.Contains([]string{plan.DirectDropIn, plan.ProxyDropIn, plan.EtcdGuardDropIn, plan.OOMDropIn}, path.Base(file)) {
		return ""
	}
	unit := shell.Quote(strings.TrimSuffix(path.Base(path.Dir(file)), ".d"))
	return fmt.Sprintf("if [ -L /run/systemd/units/invocation:%s ]; then place; systemctl daemon-reload; fi\n", unit)
}

//go:embed replace.sh
var replaceScript string
