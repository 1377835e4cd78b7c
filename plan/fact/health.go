package fact

import (
	"fmt"
	"strings"
	"time"
)

// Settling is how long an automatically restarted process must run before it counts as
// stable.
const Settling = time.Minute

// Unit is the answer to a unit query, with the values from `systemctl show`.
type Unit struct {
	LoadState        string // loaded, not-found, masked …
	ActiveState      string // active, inactive, failed, activating …
	SubState         string // running, exited, auto-restart …
	UnitFileState    string // enabled, disabled, static …
	NeedDaemonReload bool
	MainPID          int // 0 for none
	// The field Started is an opaque ID of the unit's current or last main process. For a oneshot
	// unit, it identifies the last run. It combines the boot ID with the time since boot, and is ""
	// if the unit never ran. Use it only to test for equality.
	Started string
	// StartedTime is the start time by the host's current clock, accurate to 10 ms. Age is the time
	// from the start to the probe.
	StartedTime time.Time
	Age         time.Duration
	NRestarts   int    // automatic restarts since the last explicit start
	Result      string // success, exit-code, signal, oom-kill, timeout …
	// ExecMainCode is how the main process ended: 0 if it has not, 1 for an exit, 2 for a signal, 3
	// for a signal with a core dump. ExecMainStatus is the exit code or signal number.
	ExecMainCode, ExecMainStatus int
	// Log holds the last journal lines of a failing unit, without a trailing newline. It is empty
	// for other units.
	Log string
	// Denial describes the SELinux or AppArmor denial that probably made the unit fail, or is "". For
	// a running unit it is a denied port or execution of the last minute; set Query.Content to request it.
	Denial string
}

// Running reports whether the unit is active. That includes a completed oneshot unit,
// but not a unit that is starting or waiting for a restart.
func (u Unit) Running() bool {
	return u.ActiveState == "active" || u.ActiveState == "reloading" || u.ActiveState == "refreshing"
}

// Starting reports whether the unit is activating and has not failed yet. For example,
// etcd stays in this state until enough members are up to form a quorum.
func (u Unit) Starting() bool {
	return u.ActiveState == "activating" && !u.waitsForRestart() && !u.flapping()
}

// waitsForRestart matches the substates auto-restart and auto-restart-queued.
func (u Unit) waitsForRestart() bool {
	return u.ActiveState == "activating" && strings.HasPrefix(u.SubState, "auto-restart")
}

// The flapping method reports whether systemd has restarted the unit more than once, and the last
// restart was at most one minute (Settling) ago. During ExecStartPre, systemd reports no start time.
func (u Unit) flapping() bool {
	return u.NRestarts > 1 && (u.Started != "" && u.Age <= Settling || u.SubState == "start-pre")
}

// Trouble describes the failure of a unit that should be running: "failed: exit code 203/EXEC,
// restarted 7 times". It returns "" if the unit is running, starting or cleanly stopped.
func (u Unit) Trouble() string {
	var state string
	switch {
	case u.ActiveState == "failed":
		state = "failed"
	case u.waitsForRestart(), (u.ActiveState == "activating" || u.SubState == "stop-post") && u.flapping():
		state = "crashes"
	case u.Running() && u.flapping():
		state = "running, but unstable"
	default:
		return ""
	}
	var details []string
	if end := u.end(); end != "" {
		details = append(details, end)
	}
	if u.NRestarts > 0 {
		details = append(details, "restarted "+times(u.NRestarts))
	}
	if len(details) > 0 {
		state += ": " + strings.Join(details, ", ")
	}
	return withDenial(state, u.Denial)
}

func withDenial(trouble, denial string) string {
	if denial == "" {
		return trouble
	}
	return trouble + "; " + denial
}

// The end method describes how the unit's main process ended, by its exit code or signal. If
// systemd reports a more specific result, such as a timeout, it returns that result instead.
func (u Unit) end() string {
	switch u.Result {
	case "oom-kill":
		return "killed for lack of memory (oom-kill)"
	case "timeout", "watchdog", "protocol", "resources", "start-limit-hit", "exec-condition":
		if u.ExecMainCode == 0 || u.Result != "start-limit-hit" {
			return u.Result
		}
	}
	switch u.ExecMainCode {
	case 1:
		if u.ExecMainStatus == 0 && u.Result == "success" {
			return "" // clean exit
		}
		return "exit code " + number(u.ExecMainStatus, exitCodes)
	case 2, 3:
		return "killed by signal " + number(u.ExecMainStatus, signals)
	}
	if u.Result == "success" {
		return ""
	}
	return u.Result
}

func number(n int, names map[int]string) string {
	if name, ok := names[n]; ok {
		return fmt.Sprintf("%d/%s", n, name)
	}
	return fmt.Sprint(n)
}

// exitCodes are systemd's codes for failures before the program is executed (systemd.exec(5),
// "Process exit codes").
var exitCodes = map[int]string{
	200: "CHDIR", 201: "NICE", 202: "FDS", 203: "EXEC", 204: "MEMORY", 205: "LIMITS", 206: "OOM_ADJUST",
	208: "STDIN", 209: "STDOUT", 210: "CHROOT", 214: "SETSCHEDULER", 216: "GROUP", 217: "USER", 218: "CAPABILITIES",
	219: "CGROUP", 220: "SETSID", 222: "STDERR", 224: "PAM", 225: "NETWORK", 226: "NAMESPACE", 227: "NO_NEW_PRIVILEGES",
	228: "SECCOMP", 233: "RUNTIME_DIRECTORY", 235: "CHOWN", 238: "STATE_DIRECTORY", 240: "LOGS_DIRECTORY", 241: "CONFIGURATION_DIRECTORY",
}

// This table names the signals that terminate a process (signal(7), on amd64 and arm64).
var signals = map[int]string{
	1: "HUP", 2: "INT", 3: "QUIT", 4: "ILL", 6: "ABRT", 7: "BUS", 8: "FPE", 9: "KILL", 11: "SEGV", 13: "PIPE", 15: "TERM", 31: "SYS",
}

// Pod is the answer to a static pod query. kinstall collects it directly on the host, without the
// API server or the container runtime. The zero value means that the pod was not found.
type Pod struct {
	// UID identifies the manifest that the kubelet created the pod from. It changes with the
	// manifest.
	UID     string
	Attempt int // restart count of the container
	// PID is the container's main process, or 0. The field Started is an opaque ID of that process,
	// to be tested only for equality. StartedTime is when the process started, and Age is how long
	// it had run when the host was queried.
	PID         int
	Started     string
	StartedTime time.Time
	Age         time.Duration
	Running     bool
	// The field Before is how long the pod's previous container ran, according to its log. It is
	// set only if the current container is less than one minute (Settling) old. It is 0 if unknown.
	Before time.Duration
	// Log holds the last lines of the container's log if the container is not running. After a
	// recent restart, the lines are from the previous container. If there is no container, they are
	// from the kubelet.
	Log string
	// Denial describes the SELinux or AppArmor denial that probably made the container fail, or is "".
	Denial string
}

// Trouble describes the failure of a pod that should be running, or returns "" if it is healthy.
func (p Pod) Trouble() string {
	switch {
	case !p.Running && p.UID == "":
		return "does not run: the kubelet has not started it"
	case !p.Running && p.Attempt == 0:
		return withDenial("does not run", p.Denial)
	case !p.Running:
		return withDenial("does not run: restarted "+times(p.Attempt), p.Denial)
	case p.Attempt > 1 && p.Age <= Settling && p.Before > 0 && p.Before <= Settling:
		return withDenial("running, but unstable: restarted "+times(p.Attempt), p.Denial)
	}
	return ""
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}
