package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
)

// The function paged returns a test harness that simulates a terminal and uses the given pager
// command.
func paged(t *testing.T, pager string) *testHarness {
	th := newTestHarness(t)
	th.console.OutTerminal = true
	th.console.Size = func() (int, int, error) { return 80, 24, nil }
	th.console.Environ = append(th.console.Environ, "PATH="+os.Getenv("PATH"), "NO_COLOR=1", "PAGER="+pager)
	th.fleet.apply = succeed
	return th
}

func TestPager(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	const mark = `echo "paged with $LESS"; cat`
	for _, s := range []struct {
		name, pager string
		setup       func(*testHarness)
		args        []string
		want        bool
	}{
		{name: "plan", pager: mark, args: []string{"plan", "lab.hcl"}, want: true},
		{name: "asking", pager: mark, setup: answer("yes\n"), args: []string{"apply", "lab.hcl"}, want: true},
		{name: "not asking", pager: mark, args: []string{"apply", "lab.hcl", "-yes"}},
		{name: "not wanted", pager: mark, args: []string{"plan", "lab.hcl", "-no-pager"}},
		{name: "json", pager: mark, args: []string{"plan", "lab.hcl", "-json"}},
		{name: "no terminal", pager: mark, setup: func(th *testHarness) { th.console.OutTerminal = false }, args: []string{"plan", "lab.hcl"}},
		{name: "dumb terminal", pager: mark, setup: func(th *testHarness) { th.console.Environ = append(th.console.Environ, "TERM=dumb") }, args: []string{"plan", "lab.hcl"}},
		{name: "none", pager: "", args: []string{"plan", "lab.hcl"}},
		{name: "not installed", pager: "no-such-pager", args: []string{"plan", "lab.hcl"}},
	} {
		t.Run(s.name, func(t *testing.T) {
			th := paged(t, s.pager)
			if s.setup != nil {
				s.setup(th)
			}
			if code := th.run(s.args...); code != exit.OK {
				t.Fatalf("exit code %d: %s", code, th.err.String())
			}
			if got := strings.Contains(th.out.String(), "paged with FRX\n"); got != s.want {
				t.Errorf("through the pager: %v, want %v\n%s", got, s.want, th.out.String())
			}
			if !strings.Contains(th.out.String(), "kinstall.conf") {
				t.Errorf("no plan is shown:\n%s", th.out.String())
			}
		})
	}
}

// While the pager runs, kinstall ignores Ctrl-C and leaves it to the pager. SIGTERM still
// interrupts kinstall.
func TestSignalsWhilePaging(t *testing.T) {
	for sig, want := range map[os.Signal]int{os.Interrupt: exit.OK, syscall.SIGTERM: exit.Interrupted} {
		fifo := filepath.Join(t.TempDir(), "fifo")
		if err := syscall.Mkfifo(fifo, 0o600); err != nil {
			t.Fatal(err)
		}
		th := paged(t, "cat >/dev/null; cat "+fifo)
		th.signals = make(chan os.Signal)
		handled := make(chan struct{}, 1)
		th.console.Handled = func() { handled <- struct{}{} }
		codes := make(chan int, 1)
		go func() { codes <- th.run("plan", "lab.hcl") }()
		held, err := os.OpenFile(fifo, os.O_WRONLY, 0) // blocks until the pager runs
		if err != nil {
			t.Fatal(err)
		}
		th.signals <- sig
		<-handled
		if want == exit.Interrupted {
			if code := <-codes; code != want {
				t.Errorf("%v: exit code %d", sig, code)
			}
		}
		held.Close() // lets the pager exit
		if want == exit.OK {
			if code := <-codes; code != want {
				t.Errorf("%v: exit code %d: %s", sig, code, th.err.String())
			}
		}
	}
}

func TestPromptAfterPagerHasTheTotals(t *testing.T) {
	th := paged(t, "cat >/dev/null")
	th.console.Size = func() (int, int, error) { return 80, 3, nil }
	th.console.In, th.console.InTerminal = strings.NewReader("no\n"), true
	if th.run("apply", "lab.hcl"); !strings.Contains(th.out.String(), "Plan: ") || strings.Contains(th.out.String(), "kinstall.conf") {
		t.Errorf("after the pager:\n%s%s", th.out.String(), th.err.String())
	}
}
