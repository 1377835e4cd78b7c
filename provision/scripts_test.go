package provision

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Every script that changes a host checks the lock first, and refuses to run if another run has
// taken the lock.
func TestFencedWrite(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	path := f.directory("shaolin")
	delta := f.survey(t)
	h.claim(t, "bob")
	report, err := f.executor().Apply(t.Context(), delta)
	var lost *fleet.LockLostError
	if !errors.As(err, &lost) || lost.Host != "shaolin" || !strings.Contains(err.Error(), "taken in the meantime by bob") {
		t.Errorf("Apply: %v", err)
	}
	if report.Count(Finished) != 0 {
		t.Errorf("outcomes %v", outcomes(report))
	}
	absent(t, path)
	// Rollbacks and state writes are refused too.
	before := len(h.ran())
	m := f.Machines["shaolin"]
	if err := m.Script(t.Context(), "restore", "mkdir "+path); !errors.As(err, &lost) {
		t.Errorf("restore: %v", err)
	}
	m.State.Put("file:/etc/x", delta.Items[0].Change.Record)
	if err := m.Flush(t.Context()); !errors.As(err, &lost) {
		t.Errorf("flush: %v", err)
	}
	if n := len(h.ran()) - before; n != 0 {
		t.Errorf("%d scripts were sent to a host that another run has locked", n)
	}
}

// A script that was running when the connection broke is not run again. Its result is read from the
// host.
func TestConnectionLostDuringAChange(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{}, "shaolin")
	h, m := f.hosts["shaolin"], f.Machines["shaolin"]
	question, _, _ := strings.Cut(new(ssh.Lock).Outcome("", false), "\n")
	asked := make(chan struct{}, 100)
	h.answer = func(script string, _, _ io.Writer) (int, bool) {
		if strings.Contains(script, question) {
			asked <- struct{}{}
		}
		return 0, false
	}
	for _, c := range []struct{ name, end, want string }{
		{"done", "true", ""},
		{"failed", "echo refused >&2; exit 5", "shaolin: restart: exit code 5: refused"},
		{"killed", "kill -KILL $$", "the result is unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			begun, goOn, runs := h.path("/begun"), h.path("/go-on"), h.path("/runs-"+c.name)
			for _, pipe := range []string{begun, goOn} {
				if err := syscall.Mkfifo(pipe, 0o600); err != nil {
					t.Fatal(err)
				}
				defer os.Remove(pipe)
			}
			ended := make(chan error, 1)
			go func() {
				ended <- m.Script(t.Context(), "restart", fmt.Sprintf("echo run >>%s\necho >%s\ncat %s >/dev/null\n%s\n", runs, begun, goOn, c.end))
			}()
			h.read(t, begun)
			h.DropConnections()
			<-asked
			<-asked // wait until kinstall has asked the host once whether the script is still running
			if err := os.WriteFile(goOn, nil, 0); err != nil {
				t.Fatal(err)
			}
			err := <-ended
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("error: %v", err)
			}
			if text := h.read(t, runs); text != "run\n" {
				t.Errorf("it ran %d times", strings.Count(text, "run"))
			}
		})
	}
}

// If the connection breaks while a script's standard input is being sent, the script must not run
// with the truncated input.
func TestConnectionLostWithInput(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{KeepAlive: 500 * time.Millisecond}, "shaolin")
	h, m := f.hosts["shaolin"], f.Machines["shaolin"]
	path := h.path("/written")
	arrived := false
	h.answer = func(script string, _, _ io.Writer) (int, bool) {
		if strings.Contains(script, path) && !arrived {
			arrived = true
			h.SwallowConnections()
		}
		return 0, false
	}
	input := bytes.Repeat([]byte("line\n"), 1<<20) // larger than the SSH window, so the input can't be sent all at once
	if err := m.Write(t.Context(), ssh.Command{Label: "write", Root: true, Stdin: input, Script: "wc -l >>" + path + "\n"}); err != nil {
		t.Error(err)
	}
	h.DropConnections() // truncates the first attempt's input
	f.Close()
	if !h.endsAll() {
		t.Error("something still runs")
	}
	if text := h.read(t, path); text != "1048576\n" {
		t.Errorf("lines read: %q", text)
	}
}

// A script that never arrived is sent again.
func TestConnectionLostBeforeAChange(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{}, "shaolin")
	h, m := f.hosts["shaolin"], f.Machines["shaolin"]
	path := h.path("/made")
	arrivals := 0
	h.answer = func(script string, _, _ io.Writer) (int, bool) {
		if !strings.Contains(script, "mkdir "+path) {
			return 0, false
		}
		arrivals++
		if arrivals < fleet.Attempts {
			h.DropConnections()
			return 0, true
		}
		return 0, false
	}
	if err := m.Script(t.Context(), "make", "mkdir "+path+"\n"); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
	arrivals = -1
	if err := m.Script(t.Context(), "make", "mkdir "+path+"/more\n"); !ssh.IsConnectionLost(err) || !strings.Contains(err.Error(), "the script was not started") {
		t.Errorf("after %d attempts: %v", fleet.Attempts, err)
	}
	absent(t, path+"/more")
}

// kinstall gets a script's output even if the connection is lost. This holds for scripts that
// change the host, which can't be run again, and for read-only scripts.
func TestConnectionLostWithOutput(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{}, "shaolin")
	h, m := f.hosts["shaolin"], f.Machines["shaolin"]
	h.DropAfterOutput(0)
	if out, err := m.Output(t.Context(), "write", "echo written\n"); err != nil || out != "written\n" {
		t.Errorf("write: %q, %v", out, err)
	}
	if _, err := f.Connect(t.Context(), "shaolin"); err != nil {
		t.Fatal(err)
	}
	h.DropAfterOutput(0)
	if out, err := m.Look(t.Context(), "look", "echo found\n"); err != nil || out != "found\n" {
		t.Errorf("look: %q, %v", out, err)
	}
}
