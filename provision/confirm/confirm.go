// Package confirm generates the scripts for automatic rollback: a host undoes a change by itself
// unless kinstall confirms the change in time. This protects changes that may break SSH access.
// Juniper's "commit confirmed", netplan's "try" and deploy-rs work the same way.
//
// Before the change, a script saves the host's state in a private directory and starts a transient
// systemd timer. The script always saves routes, routing rules, addresses and virtual switches. It
// also saves the firewall rules, kernel parameters, files, units and hostname that the change
// affects. When the timer expires, the host restores all of these. kinstall confirms over a new SSH
// connection, because an established connection may survive a change that blocks new connections.
//
// The period from saving the state to the confirmation or rollback is a session. A session saves
// the state for all such changes that the plan may make on the host, so any number of steps can
// share it. The first step begins the session, and the last running step confirms it. No step
// counts as complete before the confirmation. A session costs two commands and one connection.
//
// Confirmation and rollback both start by renaming the session's file "armed". Only one rename can
// succeed, so a session is never both confirmed and rolled back. This needs no lock, which matters
// because a host must roll back even when kinstall can't reach it. If a run finds a session that is
// still unresolved, it begins no new session and changes nothing.
//
// Deadlines use /proc/uptime, so setting the clock does not end a session.
//
// docs/concepts/automatic-rollback.md lists what is restored. In particular:
//   - Firewall rules are restored individually, because Docker, kube-proxy and
//     CNI plugins keep changing the same tables.
//   - Routes, routing rules and addresses are compared with the saved state: new
//     entries are deleted and missing entries are added. Routes with protocol
//     "kernel" are kept, because newly started pods need them. A route that
//     another program added during the session may be deleted; routing daemons
//     add their routes again.
package confirm

import (
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/provision/shell"
)

const (
	// Directory holds the sessions and saved files on a host.
	Directory = "/var/lib/kinstall/revert"
	bootUnit  = "/etc/systemd/system/kinstall-revert.service"
	bootWants = "/etc/systemd/system/sysinit.target.wants/kinstall-revert.service"

	// ExitUnconfirmed is the exit code of Begin if an earlier session is neither confirmed nor
	// rolled back.
	ExitUnconfirmed = 97
)

var (
	//go:embed network.sh
	networkScript string
	//go:embed settle.sh
	settleScript string
	//go:embed begin.sh
	beginScript string
	//go:embed start.sh
	startScript string
	//go:embed confirm.sh
	confirmScript string
	//go:embed revert.sh
	revertScript string
)

// Touched lists the settings that steps may change on a host, so that Begin can save them for a
// rollback. Routes, addresses and Open vSwitch bridges are always saved and need not be listed.
type Touched struct {
	Files    []string // absolute paths
	Sysctls  []string // paths below /proc/sys: "net/ipv4/ip_forward"
	Rules    []Rule
	Units    []Unit
	Links    []string // interfaces that may be created
	Hostname bool
}

// Rule is a firewall rule.
type Rule struct {
	Program      string // "iptables" or "ip6tables"
	Table, Chain string
	Words        []string // the arguments after the chain
}

// Unit is a systemd unit.
type Unit struct {
	Name string
	// Before and After are optional scripts. A rollback runs them before and after it restarts the
	// unit.
	Before, After string
}

// Session is a set of changes that a host rolls back unless they are confirmed.
type Session struct {
	// Token identifies the session. It is short and alphanumeric.
	Token string
	// Run is the prefix that all session tokens of the current kinstall run share. The current run
	// holds the host's lock, so a session with another prefix was left by a run that has died.
	// Begin confirms such a session, because the current run's connection proves that SSH still
	// works. If Run is empty, Begin never confirms other sessions.
	Run string
	// Timeout is how long the host waits for confirmation after Begin or the last Postpone. It is
	// rounded up to whole seconds.
	Timeout time.Duration
}

func (s Session) directory() string { return Directory + "/session-" + s.Token }

// Unit returns the name of the timer and of the service that it starts.
func (s Session) Unit() string { return "kinstall-revert-" + s.Token }

func (s Session) seconds() int { return int((s.Timeout + time.Second - 1) / time.Second) }

// Begin returns a script that saves the host's current state and starts the rollback timer. The
// script changes nothing else. It fails if the host would be unable to roll back, for example
// without systemd-run. It exits with ExitUnconfirmed if an earlier change of this run is
// unconfirmed, or if a rollback is in progress.
func (s Session) Begin(t Touched) string {
	var b strings.Builder
	assign := func(name, value string) { fmt.Fprintf(&b, "%s=%s\n", name, shell.Quote(value)) }
	assign("base", Directory)
	assign("session", s.directory())
	assign("run", s.Run)
	assign("boot", bootUnit)
	assign("wants", bootWants)
	assign("name", s.Unit())
	fmt.Fprintf(&b, "timeout=%d\n", s.seconds())
	assign("revert", fmt.Sprintf("#!/bin/sh\nboot=%s wants=%s\n", shell.Quote(bootUnit), shell.Quote(bootWants))+networkScript+revertScript)
	b.WriteString(networkScript + settleScript + beginScript)
	b.WriteString(calls("file", t.Files) + calls("sysctl", t.Sysctls))
	for _, parameter := range t.Sysctls {
		b.WriteString(calls("sysctl", affectedSysctls(parameter)))
	}
	for _, r := range t.Rules {
		b.WriteString("rule " + shell.Join(append([]string{r.Program, r.Table, r.Chain}, r.Words...)...) + "\n")
	}
	for _, u := range t.Units {
		b.WriteString("unit " + shell.Join(u.Name, u.Before, u.After) + "\n")
	}
	b.WriteString(calls("link", t.Links))
	if t.Hostname {
		b.WriteString("its_name\n")
	}
	return b.String() + startScript
}

// Unfinished contains shell patterns that match the files of unfinished sessions. If a pattern
// matches on a host, run the script from Settle there.
const Unfinished = Directory + "/*/armed " + Directory + "/*/reverting"

// Settle returns a script that resolves the sessions that dead kinstall runs left behind. It
// confirms sessions that are still waiting, and waits up to 20 s for a rollback that is already
// running. Run it after taking all locks and before observing the host. Otherwise a rollback could
// change the host after the plan is computed.
func Settle() string {
	return fmt.Sprintf(`base=%s boot=%s wants=%s
%sfor found in "$base"/*/armed; do
	if [ -e "$found" ]; then settle "${found%%/*}" || true; fi
done
for found in "$base"/*/reverting; do
	tries=0
	while [ -e "$found" ] && [ $((tries += 1)) -le 100 ]; do sleep 0.2; done
done
`, shell.Quote(Directory), shell.Quote(bootUnit), shell.Quote(bootWants), settleScript)
}

// affectedSysctls returns patterns for the kernel parameters that change as a side effect when the
// given parameter is set (https://docs.kernel.org/networking/ip-sysctl.html). Setting a parameter
// under conf/all or conf/default can change the same parameter of each interface. Setting
// ip_forward changes the forwarding parameter of each interface.
func affectedSysctls(parameter string) []string {
	words := strings.Split(parameter, "/")
	switch {
	case parameter == "net/ipv4/ip_forward":
		return []string{"net/ipv4/conf/*/forwarding"}
	case len(words) == 5 && words[0] == "net" && words[2] == "conf" && (words[3] == "all" || words[3] == "default"):
		return []string{path.Join("net", words[1], "conf", "*", words[4])}
	}
	return nil
}

// Postpone returns a script that restarts the timeout, for a long-running step.
func (s Session) Postpone() string {
	return fmt.Sprintf(`session=%s
if [ -e "$session/armed" ]; then
	read -r up rest </proc/uptime
	echo "$((${up%%%%.*} + %d))" >"$session/until.$$"
	mv -T -- "$session/until.$$" "$session/until"
fi
`, shell.Quote(s.directory()), s.seconds())
}

// Guard returns shell code to put in front of a script that may break SSH access. The code stops
// the script if the session is no longer waiting for confirmation, because nothing would roll the
// change back. If less than half of the timeout is left, the code restarts the timeout.
func (s Session) Guard() string {
	return fmt.Sprintf(`session=%s
read -r up rest </proc/uptime
if ! [ -e "$session/armed" ] || ! read -r end <"$session/until"; then
	echo "not started: the host is no longer waiting for a confirmation" >&2
	exit 1
fi
if [ $((end - ${up%%%%.*})) -lt %d ]; then
	%sfi
`, shell.Quote(s.directory()), (s.seconds()+1)/2, s.Postpone())
}

// Confirm returns a script that confirms the session and prints the session's outcome, which
// ParseAnswer parses. The script also deletes the backup copies of the given files; see Keep.
func (s Session) Confirm(settled []string) string {
	return shell.Set("session", s.directory(), "unit", s.Unit(), "wants", bootWants, "boot", bootUnit) + "set -- " + shell.Join(settled...) + "\n" + confirmScript
}

// Answer is the outcome of a session.
type Answer struct {
	State State
	// PutBack describes what the host restored during the rollback, one line for each action.
	PutBack []string
}

// State of a session.
type State string

// The states. Confirmed and Reverted are final.
const (
	Confirmed State = "confirmed"
	Reverting State = "reverting" // the rollback is in progress
	Reverted  State = "reverted"
	Gone      State = "gone" // there is no such session
)

// ParseAnswer parses the output of the Confirm script.
func ParseAnswer(printed string) (Answer, error) {
	lines := strings.Split(strings.TrimRight(printed, "\n"), "\n")
	answer := Answer{State: State(lines[0])}
	for _, line := range lines[1:] {
		// A rollback restores the network twice, so the log has duplicate lines.
		if !slices.Contains(answer.PutBack, line) {
			answer.PutBack = append(answer.PutBack, line)
		}
	}
	switch answer.State {
	case Confirmed, Reverting, Reverted, Gone:
		return answer, nil
	}
	return answer, fmt.Errorf("unexpected answer %q", lines[0])
}

// Keep returns a script that makes backup copies of files before a step changes them. A session
// that begins later rolls back to these copies, and not to the changed files. If a copy from an
// earlier, unconfirmed change exists, the script keeps that copy.
func Keep(files []string) string {
	return shell.Set("base", Directory) + keepScript + calls("keep", files)
}

// The function "calls" returns a script that runs command once for each word.
func calls(command string, words []string) string {
	var b strings.Builder
	for _, word := range words {
		b.WriteString(command + " " + shell.Quote(word) + "\n")
	}
	return b.String()
}

//go:embed keep.sh
var keepScript string
