package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision"
)

// wantTrace checks that kinstall reported a panic in one line, and that the line names a trace file
// that only the user can read. It returns the content of the trace file.
func wantTrace(t *testing.T, th *testHarness, code int) string {
	t.Helper()
	if code != exit.Panic {
		t.Errorf("exit code %d, want %d", code, exit.Panic)
	}
	said := strings.TrimSuffix(th.err.String(), "\n")
	lines := strings.Split(said, "\n")
	last := lines[len(lines)-1]
	if n := strings.Count(said, "internal error in kinstall"); n != 1 {
		t.Errorf("told %d times:\n%s", n, said)
	}
	if strings.Contains(said, "goroutine") {
		t.Errorf("a stack is on the screen:\n%s", said)
	}
	found := regexp.MustCompile(`; the stack trace is in (/\S+)$`).FindStringSubmatch(last)
	if found == nil {
		t.Fatalf("no file is named: %s", last)
	}
	info, err := os.Stat(found[1])
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode().Perm() != 0o600 {
		t.Errorf("mode %04o", info.Mode().Perm())
	}
	trace, err := os.ReadFile(found[1])
	if err != nil {
		t.Fatal(err)
	}
	return string(trace)
}

// A panic prints one line instead of a stack trace, and does not exit with the code for pending
// changes.
func TestPanicIsOneLine(t *testing.T) {
	th := newTestHarness(t)
	th.load = func(string, inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics) {
		panic("a value\x1b[2J of\nthe inventory " + strings.Repeat("x", 10_000))
	}
	code := th.run("plan", "lab.hcl", "-detailed-exitcode", "-var", "password=open sesame")
	trace := wantTrace(t, th, code)
	if !strings.Contains(trace, "crash_test.go") || !strings.Contains(trace, "panic: a value") {
		t.Errorf("trace:\n%s", trace)
	}
	if strings.Contains(trace, "sesame") {
		t.Error("the trace has the value of a variable")
	}
	if said := th.err.String(); len(said) > 600 || strings.Contains(said, "\x1b") {
		t.Errorf("stderr: %q", said)
	}
}

// If the cache directory is not writable, the trace goes to the temporary directory.
func TestPanicWithoutCache(t *testing.T) {
	th := newTestHarness(t)
	write(t, "file", "")
	th.console.Environ = append(th.console.Environ, "XDG_CACHE_HOME="+filepath.Join(filepath.Dir(mustAbs(t, "file")), "file", "below"))
	t.Setenv("TMPDIR", t.TempDir())
	th.load = func(string, inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics) { panic("oh") }
	wantTrace(t, th, th.run("validate", "lab.hcl"))
}

func mustAbs(t *testing.T, path string) string {
	t.Helper()
	abs, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return abs
}

// If a step panics, apply prints its usual failure report and also the panic message.
func TestPanicInStep(t *testing.T) {
	th := newTestHarness(t)
	th.fleet.apply = failFirst(panics.Recover(func() error { panic(errors.New("a step's")) }))
	code := th.run("apply", "lab.hcl", "-yes")
	wantTrace(t, th, code)
	if !strings.Contains(th.err.String(), "1 failed") {
		t.Errorf("no report:\n%s", th.err.String())
	}
}

// A panic while kinstall inspects a host is reported as a panic, and not as an unreachable host.
func TestPanicWhileObserving(t *testing.T) {
	th := newTestHarness(t)
	th.fleet.observe = func(context.Context) error {
		th.fleet.observed.Hosts["emei"] = plan.Observation{Err: panics.Recover(func() error { panic("observing") })}
		return nil
	}
	wantTrace(t, th, th.run("plan", "lab.hcl"))
}

// A panic in a background goroutine ends the program immediately, even if the command is blocked.
func TestPanicInTheBackground(t *testing.T) {
	th := newTestHarness(t)
	hang := make(chan struct{})
	defer close(hang)
	th.fleet.apply = func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error) {
		var fault *panics.Error
		errors.As(panics.Recover(func() error { panic("keeping a lock") }), &fault)
		th.options.OnPanic(fault)
		th.options.OnPanic(fault)
		<-hang
		return nil, nil
	}
	code := th.run("apply", "lab.hcl", "-yes")
	trace := wantTrace(t, th, code)
	if !strings.Contains(trace, "panic: keeping a lock") || !strings.Contains(th.err.String(), "may be incomplete") {
		t.Errorf("trace: %s\nstderr: %s", trace, th.err.String())
	}
}

// While the program loads the inventory, one signal ends it, because no change has started yet.
func TestSignalWhileLoading(t *testing.T) {
	for _, command := range [][]string{{"validate", "lab.hcl"}, {"plan", "lab.hcl"}, {"apply", "lab.hcl", "-yes"}, {"kubeconfig", "lab.hcl"}} {
		for _, sig := range []os.Signal{os.Interrupt, syscall.SIGTERM} {
			th := newTestHarness(t)
			hang := make(chan struct{})
			th.load = func(string, inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics) {
				th.signals <- sig
				<-hang
				return nil, nil, nil
			}
			if code := th.run(command...); code != exit.Interrupted {
				t.Errorf("%v: exit code %d", command, code)
			}
			if got := th.err.String(); got != "Interrupted; nothing was changed.\n" {
				t.Errorf("%v: stderr: %q", command, got)
			}
		}
	}
}

// A second signal while kinstall inspects the hosts aborts the program. No step is running yet, so
// there is no warning about unfinished steps.
func TestSecondSignalWhileObserving(t *testing.T) {
	th := newTestHarness(t)
	hang := make(chan struct{})
	th.fleet.observe = func(ctx context.Context) error {
		th.signals <- os.Interrupt
		<-ctx.Done()
		th.signals <- os.Interrupt
		<-hang
		return nil
	}
	if code := th.run("plan", "lab.hcl"); code != exit.Interrupted {
		t.Errorf("exit code %d", code)
	}
	if got := th.err.String(); strings.Contains(got, "incomplete") || !strings.Contains(got, "Aborted") {
		t.Errorf("stderr: %q", got)
	}
}
