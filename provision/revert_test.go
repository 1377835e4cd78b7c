package provision

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// The method revertible prepares a test host for automatic rollbacks. It installs a fake
// systemd-run that really runs the rollback timer, and fakes of the system programs so that the
// test machine is not changed.
func (h *testHost) revertible(t *testing.T) {
	t.Helper()
	h.program(t, "ip", "exit 0")
	h.program(t, "ovs-vsctl", "exit 0")
	for _, name := range []string{"hostname", "iptables", "systemctl"} {
		fake, err := os.ReadFile(filepath.Join("confirm", "testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		h.program(t, name, string(fake))
	}
	h.program(t, "systemd-run", `echo "$*" >>"$HOST/timers"
for script; do :; done
sh "$script" </dev/null >>"$HOST/reverts" 2>&1 &
`)
	h.file(t, "/iptables", "filter INPUT\n")
	h.file(t, "/name", "debian\n")
	h.file(t, "/etc/hostname", "debian\n")
	h.file(t, "/proc/sys/net/ipv4/ip_forward", "0\n")
}

func (h *testHost) file(t *testing.T, path, content string) {
	t.Helper()
	path = h.path(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// The method sessions returns the state of each automatic rollback session on the host, such as
// "confirmed" or "reverted".
func (h *testHost) sessions(t *testing.T) []string {
	t.Helper()
	var marks []string
	for _, mark := range []string{"armed", "confirmed", "reverting", "reverted"} {
		found, err := filepath.Glob(h.path(confirm.Directory + "/*/" + mark))
		if err != nil {
			t.Fatal(err)
		}
		for range found {
			marks = append(marks, mark)
		}
	}
	return marks
}

// The function eventually waits up to 30 s for a condition.
func eventually(ctx context.Context, holds func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// cutOff makes the host refuse new connections. The refusal begins when a script that contains the
// given text starts, and ends when the host has rolled back.
func (h *testHost) cutOff(t *testing.T, text string) {
	h.answer = func(script string, _, _ io.Writer) (int, bool) {
		if strings.Contains(script, text) && !strings.Contains(script, "systemd-run") {
			h.RefuseDials(1 << 30)
			go func() {
				if eventually(t.Context(), func() bool {
					found, _ := filepath.Glob(h.path(confirm.Directory + "/*/reverted"))
					return len(found) > 0
				}) {
					h.RefuseDials(0)
				}
			}()
		}
		return 0, false
	}
}

const ipForward = "/proc/sys/net/ipv4/ip_forward"

var forwards = resource.Sysctl{Key: "net.ipv4.ip_forward", Value: "1"}

func TestRevertibleStepIsConfirmedOverANewConnection(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{ConfirmTimeout: time.Minute}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	f.step("shaolin", forwards)
	delta := f.everything(t)
	before := h.Counts()
	f.mustApply(t, delta)
	after := h.Counts()
	if n := after.Connections - before.Connections; n != 1 {
		t.Errorf("%d new connections, not 1", n)
	}
	// Expect one command each to save the originals, begin the session, run the step, confirm the
	// session and write the state.
	if n := after.Execs - before.Execs; n != 5 {
		t.Errorf("%d execs, not 5", n)
	}
	if got := h.read(t, h.path(ipForward)); got != "1\n" {
		t.Errorf("ip_forward is %q", got)
	}
	if diff := cmp.Diff([]string{"confirmed"}, h.sessions(t)); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
	if timers := h.read(t, h.path("/timers")); !strings.Contains(timers, "--on-active=60s") {
		t.Errorf("timers: %s", timers)
	}
	if h.stateFile(t).Resources["sysctl:net.ipv4.ip_forward"] == nil {
		t.Error("it is not recorded")
	}
}

// Concurrent steps with automatic rollback share one rollback session, so the host starts only one
// timer.
func TestRevertibleStepsShareASession(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	h.program(t, "iptables", `case "$*" in *' -C '*) exit 1 ;; *' -I '*) echo "$*" >>"$HOST/rules" ;; esac`+"\n")
	f.step("shaolin", resource.FirewallRule{Table: "filter", Chain: "FORWARD", Rule: []string{"-s", "10.1.0.0/16", "-j", "ACCEPT"}})
	f.step("shaolin", resource.FirewallRule{Table: "filter", Chain: "FORWARD", Rule: []string{"-d", "10.1.0.0/16", "-j", "ACCEPT"}})
	f.mustApply(t, f.everything(t))
	if n := strings.Count(h.read(t, h.path("/timers")), "\n"); n != 1 {
		t.Errorf("%d timers", n)
	}
	if rules := h.read(t, h.path("/rules")); strings.Count(rules, "\n") != 2 {
		t.Errorf("rules:\n%s", rules)
	}
}

func TestHostThatIsCutOffUndoesItself(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{ConfirmTimeout: 2 * time.Second}, "shaolin", "wudang")
	h := f.hosts["shaolin"]
	h.revertible(t)
	h.cutOff(t, "ip_forward'")
	bad := f.step("shaolin", forwards)
	after := f.step("shaolin", resource.File{Path: h.path("/etc/after"), Content: "x"}, bad)
	other := f.step("wudang", resource.Directory{Path: f.hosts["wudang"].path("/other"), Ownership: byRoot(0o755)})
	report, err := f.executor().Apply(t.Context(), f.everything(t))

	if diff := cmp.Diff(map[plan.StepID]EventKind{bad: Failed, after: Skipped, other: Finished}, outcomes(report)); diff != "" {
		t.Errorf("what became of the steps (-want +got):\n%s", diff)
	}
	var undone *UndoneError
	if !errors.As(err, &undone) || undone.Unseen || undone.Host != "shaolin" {
		t.Fatalf("Apply: %v", err)
	}
	for _, want := range []string{"could not be reached over a new connection within 2s of the change", "ipv4/ip_forward is 0 again"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not said: %v", want, err)
		}
	}
	if got := h.read(t, h.path(ipForward)); got != "0\n" {
		t.Errorf("ip_forward is %q", got)
	}
	if h.stateFile(t).Resources["sysctl:net.ipv4.ip_forward"] != nil {
		t.Error("what was undone is recorded as done")
	}
	if _, err := os.Stat(h.path("/etc/after")); err == nil {
		t.Error("what waits for it was done")
	}
}

// After a connection loss, a step's script is sent again. It must not start if its rollback session
// has expired in the meantime, because nothing would then roll back its change.
func TestRevertibleStepThatArrivesTooLate(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{ConfirmTimeout: time.Second}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	arrivals := 0
	h.answer = func(script string, _, _ io.Writer) (int, bool) {
		if !strings.Contains(script, "ip_forward'") || strings.Contains(script, "systemd-run") {
			return 0, false
		}
		if arrivals++; arrivals > 1 {
			return 0, false
		}
		h.RefuseDials(many)
		h.DropConnections()
		if !eventually(t.Context(), func() bool { return slices.Contains(h.sessions(t), "reverted") }) {
			t.Error("the host still waits")
		}
		h.RefuseDials(0)
		return 0, true
	}
	f.step("shaolin", forwards)
	_, err := f.executor().Apply(t.Context(), f.everything(t))
	if !errors.As(err, new(*UndoneError)) || !strings.Contains(err.Error(), "the host is no longer waiting for a confirmation") {
		t.Errorf("Apply: %v", err)
	}
	if got := h.read(t, h.path(ipForward)); got != "0\n" || arrivals != 2 {
		t.Errorf("after %d arrivals, ip_forward is %q", arrivals, got)
	}
}

// The automatic rollback of a unit also restores the unit's files, although earlier steps wrote
// them.
func TestUndoneUnitGetsItsFilesBack(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{ConfirmTimeout: 2 * time.Second}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	h.cutOff(t, "systemctl  restart -- 'bird.service'")
	h.file(t, "/etc/bird.conf", "old\n")
	h.file(t, "/units/bird.service", "ActiveState=active\nUnitFileState=enabled\nInvocationID=a\n")
	config := resource.File{Path: h.path("/etc/bird.conf"), Content: "new\n"}
	added := resource.File{Path: h.path("/etc/added.conf"), Content: "new\n"}
	one, two := f.step("shaolin", config), f.step("shaolin", added)
	f.step("shaolin", resource.Unit{Name: "bird.service", Inputs: []resource.Input{config, added}}, one, two)
	delta := f.everything(t)
	delta.Items[0].Change.Evidence = resource.SHA256([]byte("old\n"))
	_, err := f.executor().Apply(t.Context(), delta)
	var undone *UndoneError
	if !errors.As(err, &undone) {
		t.Fatalf("Apply: %v", err)
	}
	if got := h.read(t, h.path("/etc/bird.conf")); got != "old\n" {
		t.Errorf("bird.conf is %q", got)
	}
	if _, err := os.Stat(h.path("/etc/added.conf")); err == nil {
		t.Error("added.conf is still there")
	}
	if log := h.read(t, h.path("/systemctl")); strings.Count(log, "restart bird.service") != 2 {
		t.Errorf("what systemctl was told: %s", log)
	}
	for id := range h.stateFile(t).Resources {
		t.Errorf("%s is recorded as done", id)
	}
}

// A step may take longer than the confirmation timeout without being rolled back, because kinstall
// extends the rollback timer while the step runs.
func TestLongRevertibleStepPutsTheHostOff(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{ConfirmTimeout: 2 * time.Second}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	// The step ends only after kinstall has extended the rollback timer and the original deadline
	// has passed.
	puts := 0
	h.answer = func(script string, _, _ io.Writer) (int, bool) {
		if strings.Contains(script, "until.$$") {
			h.mu.Lock()
			defer h.mu.Unlock()
			if puts++; puts == 5 { // the first match is the step's own check of its session (Session.Guard), and not an extension of the timer
				go func() { _ = os.WriteFile(h.path("/enough"), nil, 0o644) }()
			}
		}
		return 0, false
	}
	h.program(t, "hostname", `[ "$1" = -- ] || { cat "$HOST/name"; exit; }
i=0
until [ -e "$HOST/enough" ] || [ $((i = i + 1)) -gt 300 ]; do sleep 0.1; done
echo "$2" >"$HOST/name"
`)
	f.step("shaolin", resource.Hostname{Name: "shaolin"})
	f.mustApply(t, f.everything(t))
	if got := h.read(t, h.path("/name")); got != "shaolin\n" {
		t.Errorf("the name is %q", got)
	}
	if diff := cmp.Diff([]string{"confirmed"}, h.sessions(t)); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
}

// crashUnconfirmed simulates a run that crashes after it has started a host's automatic rollback
// timer, and before it confirms its change.
func (f *testFleet) crashUnconfirmed(t *testing.T, timeout time.Duration) {
	t.Helper()
	h := f.hosts["shaolin"]
	h.revertible(t)
	f.step("shaolin", forwards)
	f.everything(t)
	m, err := f.Connect(t.Context(), "shaolin")
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Script(t.Context(), "begin", confirm.Session{Token: "dead", Run: "dead", Timeout: timeout}.Begin(confirm.Touched{Sysctls: []string{"net/ipv4/ip_forward"}})); err != nil {
		t.Fatal(err)
	}
	h.file(t, ipForward, "2\n")
	f.Close()
}

// If kinstall crashes before it confirms a change, and no other run connects in time, the host
// rolls the change back.
func TestCrashBeforeConfirming(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	f.crashUnconfirmed(t, 2*time.Second)
	if !eventually(t.Context(), func() bool {
		sessions := h.sessions(t)
		return h.read(t, h.path(ipForward)) == "0\n" && len(sessions) == 1 && sessions[0] == "reverted"
	}) {
		t.Fatalf("ip_forward is %q, sessions are %v", h.read(t, h.path(ipForward)), h.sessions(t))
	}
	f.reconnect(t, fleet.Options{})
	f.mustApply(t, f.everything(t))
	if got := h.read(t, h.path(ipForward)); got != "1\n" {
		t.Errorf("after that, ip_forward is %q", got)
	}
}

// If a new run connects before the rollback timer of a crashed run expires, the host is evidently
// still reachable. The new run therefore confirms the crashed run's change and continues from
// there.
func TestNextRunConfirms(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	f.crashUnconfirmed(t, time.Minute)
	f.reconnect(t, fleet.Options{})
	f.mustApply(t, f.everything(t))
	if got := h.read(t, h.path(ipForward)); got != "1\n" {
		t.Errorf("ip_forward is %q", got)
	}
	// Only the new run's own session remains.
	if diff := cmp.Diff([]string{"confirmed"}, h.sessions(t)); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
	if _, err := os.Stat(h.path(confirm.Directory + "/session-dead")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the session of the run that died: %v", err)
	}
}

// A new run confirms the pending change of a crashed run before it reads the host's state.
// Confirming during apply would not be enough: a plan without changes runs no step, so the host
// would still roll back.
func TestNextRunConfirmsBeforeItObserves(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	f.crashUnconfirmed(t, time.Minute)
	f.reconnect(t, fleet.Options{})
	if diff := cmp.Diff([]string{"confirmed"}, h.sessions(t)); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
	if log := h.read(t, h.path("/systemctl")); !strings.Contains(log, "stop kinstall-revert-dead.timer") {
		t.Errorf("what systemctl was told: %s", log)
	}
}

// A run that fails to get one of the locks must not confirm pending changes on any host. The run
// that holds that lock may still be running, and may have just broken SSH access to another host.
// That host must still be able to roll back.
func TestRefusedRunConfirmsNothing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	f.crashUnconfirmed(t, time.Minute)
	active := fleet.New(f.inventory, f.authorities, fleet.Options{})
	defer active.Close()
	if _, err := active.Lock(t.Context(), []string{"wudang"}, "the active run"); err != nil {
		t.Fatal(err)
	}
	other := fleet.New(f.inventory, f.authorities, fleet.Options{})
	defer other.Close()
	var locked *ssh.LockedError
	if _, err := other.Lock(t.Context(), []string{"shaolin", "wudang"}, "the other"); !errors.As(err, &locked) {
		t.Fatalf("Lock: %v", err)
	}
	if diff := cmp.Diff([]string{"armed"}, f.hosts["shaolin"].sessions(t)); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
}

// An interrupted run may leave rollback copies of a unit's files on the host. When a later run
// confirms a change of that unit, it deletes these copies, even if the files needed no change.
// Otherwise a later rollback could restore the outdated copies.
func TestConfirmedUnitDiscardsFileCopiesOfAnEarlierRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	h.file(t, "/etc/bird.conf", "new\n")
	h.file(t, "/units/bird.service", "ActiveState=inactive\nUnitFileState=disabled\nInvocationID=\n")
	config := resource.File{Path: h.path("/etc/bird.conf"), Content: "new\n"}
	aside := h.path(confirm.Directory + "/kept/absent" + config.Path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(aside), 0o755), os.WriteFile(aside, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	written := f.step("shaolin", config)
	f.step("shaolin", resource.Unit{Name: "bird.service", Inputs: []resource.Input{config}}, written)
	delta := f.everything(t)
	delta.Items[0].Change.Action = resource.NoOp
	f.mustApply(t, delta)
	if _, err := os.Stat(aside); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the previous file is still recorded: %v", err)
	}
}

func TestStepWithoutRollbackIsNotStarted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.revertible(t)
	h.program(t, "systemd-run", "echo no systemd >&2; exit 1")
	id := f.step("shaolin", forwards)
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	if err == nil || !strings.Contains(err.Error(), "not started") || !strings.Contains(err.Error(), "systemd-run failed") || outcomes(report)[id] != Failed {
		t.Errorf("Apply: %v", err)
	}
	if got := h.read(t, h.path(ipForward)); got != "0\n" {
		t.Errorf("ip_forward is %q", got)
	}
	if left := h.sessions(t); len(left) > 0 {
		t.Errorf("sessions: %v", left)
	}
}
