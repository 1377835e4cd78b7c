package ssh_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/provision/ssh"
	"github.com/kinstall/kinstall/provision/sshtest"
)

func claim(holder string) ssh.Claim { return ssh.Claim{Holder: holder, Token: "token of " + holder} }

func TestHold(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	path := filepath.Join(s.Dir, "it's a lock")
	first, second := dial(t, s.Target("emei")), dial(t, s.Target("emei"))

	lock, err := first.Hold(t.Context(), path, claim("alice@laptop pid 12 since 10:00 'quoted'\n$x"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = second.Hold(t.Context(), path, claim("bob"))
	var locked *ssh.LockedError
	if !errors.As(err, &locked) {
		t.Fatalf("Hold of a held lock = %v", err)
	}
	want := &ssh.LockedError{Host: "emei", Path: path, Holder: "alice@laptop pid 12 since 10:00 'quoted' $x"}
	if diff := cmp.Diff(want, locked); diff != "" {
		t.Errorf("LockedError (-want +got):\n%s", diff)
	}
	select {
	case <-lock.Lost():
		t.Error("the lock is lost while it is held")
	default:
	}

	lock.Release()
	lock.Release()
	select {
	case <-lock.Lost():
	default:
		t.Error("the lock is not lost after Release")
	}
	lock, err = second.Hold(t.Context(), path, claim("bob"))
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := os.ReadFile(path); string(text) != "bob\ntoken of bob\n" {
		t.Errorf("the lock file holds %q", text)
	}

	// A lost connection frees the lock without a release.
	s.DropConnections()
	<-lock.Lost()
	third := dial(t, s.Target("emei"))
	waitFor(t, "the lock of a lost connection", func() bool {
		lock, err = third.Hold(t.Context(), path, claim("carol"))
		return err == nil
	})
	lock.Release()
}

// When the network fails silently, the host frees the lock by itself.
func TestHoldDeadNetwork(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	path := filepath.Join(s.Dir, "lock")
	d := newDialer(t, ssh.Options{KeepAlive: 500 * time.Millisecond})
	c := dialWith(t, d, s.Target("emei"))
	lock, err := c.Hold(t.Context(), path, claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	// Heartbeats keep the lock beyond the host's timeout of four intervals.
	select {
	case <-lock.Lost():
		t.Fatal("lost in spite of heartbeats")
	case <-time.After(3 * time.Second):
	}
	s.Freeze()
	other := sshtest.New(t, sshtest.Options{}) // a second server on the same file system
	c = dial(t, other.Target("emei"))
	waitFor(t, "the lock to be free", func() bool {
		lock, err := c.Hold(t.Context(), path, claim("bob"))
		if err == nil {
			lock.Release()
		}
		return err == nil
	})
	select {
	case <-lock.Lost():
	case <-time.After(5 * time.Second):
		t.Error("the holder has not noticed")
	}
}

func TestHoldFailures(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	_, err := c.Hold(t.Context(), filepath.Join(s.Dir, "no", "directory"), claim("alice"))
	var exit *ssh.ExitError
	if !errors.As(err, &exit) || !strings.Contains(err.Error(), "no/directory") {
		t.Errorf("Hold = %v", err)
	}

	s.DropAfterOutput(0)
	if _, err := c.Hold(t.Context(), filepath.Join(s.Dir, "lock"), claim("alice")); !ssh.IsTransient(err) {
		t.Errorf("Hold = %v", err)
	}

	c = dial(t, s.Target("emei"))
	s.Freeze()
	defer s.Thaw()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Hold(ctx, filepath.Join(s.Dir, "lock"), claim("alice")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Hold = %v", err)
	}
}

// The function held fails the test unless the lock is still held after one round trip.
func held(t *testing.T, c *ssh.Client, lock *ssh.Lock) {
	t.Helper()
	if _, err := c.Run(t.Context(), ssh.Command{Script: "true\n"}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-lock.Lost():
		t.Error("the lock is not held")
	default:
	}
}

// A lock that was lost with its connection can be reacquired, unless someone else took it.
func TestRetake(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	path := filepath.Join(s.Dir, "it's a lock")
	mine := claim("alice")
	c := dial(t, s.Target("emei"))
	lost, err := c.Hold(t.Context(), path, mine)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		s.DropConnections()
		<-lost.Lost()
		c = dial(t, s.Target("emei"))
		lock, err := c.Retake(t.Context(), path, mine)
		if err != nil {
			t.Fatal(err)
		}
		held(t, c, lock)
		if _, err := dial(t, s.Target("emei")).Hold(t.Context(), path, claim("bob")); err == nil {
			t.Fatal("two hold the lock")
		}
		lost = lock
	}
	lost.Release()
	var token *ssh.TokenError
	if _, err := c.Retake(t.Context(), path, mine); !errors.As(err, &token) || token.Holder != "" {
		t.Errorf("a released lock was reacquired: %v", err)
	}
}

// The host may take a minute to notice that a connection is lost. Retake does not wait for that: it
// takes the lock from the lost connection's process.
func TestRetakeFromDeadConnection(t *testing.T) {
	s, other := sshtest.New(t, sshtest.Options{}), sshtest.New(t, sshtest.Options{}) // two servers on one file system
	path := filepath.Join(s.Dir, "lock")
	c := dial(t, s.Target("emei"))
	if _, err := c.Hold(t.Context(), path, claim("alice")); err != nil {
		t.Fatal(err)
	}
	s.Freeze()
	defer s.Thaw()
	c = dial(t, other.Target("emei"))
	again, err := c.Retake(t.Context(), path, claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	held(t, c, again)
	again.Release()
}

func TestRetakeFailsIfAnotherRunHasTheLock(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	path := filepath.Join(s.Dir, "lock")
	lock, err := dial(t, s.Target("emei")).Hold(t.Context(), path, claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	s.DropConnections()
	<-lock.Lost()
	bob, c := dial(t, s.Target("emei")), dial(t, s.Target("emei"))
	waitFor(t, "the lock of a lost connection", func() bool {
		lock, err = bob.Hold(t.Context(), path, claim("bob"))
		return err == nil
	})
	var token *ssh.TokenError
	if _, err := c.Retake(t.Context(), path, claim("alice")); !errors.As(err, &token) || token.Holder != "bob" {
		t.Errorf("while bob has it: %v", err)
	}
	held(t, bob, lock)
	bob.Close() // no release, so bob's claim stays in the file
	<-lock.Lost()
	if _, err := c.Retake(t.Context(), path, claim("alice")); !errors.As(err, &token) || token.Holder != "bob" {
		t.Errorf("after bob: %v", err)
	}
}

func TestFence(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	path := filepath.Join(s.Dir, "it's a lock")
	c := dial(t, s.Target("emei"))
	run := func(lock *ssh.Lock) (ssh.Result, error) {
		return c.Run(t.Context(), lock.Fence("id", ssh.Command{Label: "write", Stdin: []byte("payload"), Script: "set -eu\ncat\nexit 5\n"}))
	}
	alice, err := c.Hold(t.Context(), path, claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	result, err := run(alice)
	var exit *ssh.ExitError
	if !errors.As(err, &exit) || exit.ExitCode != 5 || string(result.Stdout) != "payload" {
		t.Errorf("with the lock: %v, %q", err, result.Stdout)
	}
	if _, is := ssh.Fenced(err); is {
		t.Error("a script's own exit code counts as fenced")
	}
	alice.Release()
	if _, is := ssh.Fenced(second(run(alice))); !is {
		t.Error("after the lock was given back, the script ran")
	}
	bob, err := c.Hold(t.Context(), path, claim("bob"))
	if err != nil {
		t.Fatal(err)
	}
	result, err = run(alice)
	if holder, is := ssh.Fenced(err); !is || holder != "bob" || len(result.Stdout) > 0 {
		t.Errorf("with another one's lock: %q, %v, %v, %q", holder, is, err, result.Stdout)
	}
	// Remove the lock files, as a reboot does.
	for _, file := range []string{path, path + ".writers"} {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	if holder, is := ssh.Fenced(second(run(bob))); !is || holder != "" {
		t.Errorf("without any lock: %q, %v", holder, is)
	}
}

// Outcome reads a script's result over another connection. If the script has not started when
// Outcome asks for its result, the script never runs.
func TestOutcome(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	path := filepath.Join(s.Dir, "lock")
	old := dial(t, s.Target("emei"))
	lock, err := old.Hold(t.Context(), path, claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	run := func(id, script string) error {
		return second(old.Run(t.Context(), lock.Fence(id, ssh.Command{Label: "write", Script: script})))
	}
	if err := run("done", "echo printed\necho said >&2\n"); err != nil {
		t.Error(err)
	}
	for id, end := range map[string]string{"failed": "exit 3", "killed": "kill -KILL $$"} {
		if err := run(id, "echo printed\necho said >&2\n"+end+"\n"); err == nil {
			t.Errorf("%s: no error", id)
		}
	}
	begun := filepath.Join(s.Dir, "begun")
	if err := syscall.Mkfifo(begun, 0o600); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- run("running", "echo >"+begun+"\nsleep 1000\n") }()
	if _, err := os.ReadFile(begun); err != nil {
		t.Fatal(err)
	}
	other := dial(t, s.Target("emei"))
	for _, c := range []struct {
		id       string
		kill     bool
		state    string
		exitCode int
	}{
		{"done", false, "", 0}, {"failed", true, "", 3}, {"killed", false, ssh.Killed, 0},
		{"running", false, ssh.Running, 0}, {"running", true, ssh.Killed, 0}, {"late", false, ssh.NotBegun, 0},
	} {
		result, err := other.Run(t.Context(), ssh.Command{Label: "ask", Script: lock.Outcome(c.id, c.kill)})
		if state, _ := ssh.Unended(err); state != c.state {
			t.Errorf("%s: state %q, %v", c.id, state, err)
		} else if state == "" && (result.ExitCode != c.exitCode || string(result.Stdout) != "printed\n" || string(result.Stderr) != "said\n") {
			t.Errorf("%s: %+v", c.id, result)
		}
	}
	if err := <-ended; err == nil {
		t.Error("what was killed ended well")
	}
	if state, _ := ssh.Unended(run("late", "true\n")); state != ssh.NotBegun {
		t.Error("a script was run that arrived late")
	}
}

// A script that Fence has wrapped reads exactly the bytes that were sent.
func TestFenceWithInput(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	lock, err := c.Hold(t.Context(), filepath.Join(s.Dir, "lock"), claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("a line of text\n", 70_000)
	for i, input := range []string{
		"", "\n", "no end of line", "a\n\n b\t\r\nEOF\n$(id) `id` $HOME \\ \\\n \"'\\\\\n'\n", "\x01\x02\x7f\n", "\x00\n", "höher\n", "\xff\x81\x88\n",
		long[:250_000] + "\n", long,
	} {
		result, err := c.Run(t.Context(), lock.Fence(fmt.Sprint(i), ssh.Command{Label: "read", Stdin: []byte(input), Script: "cat\n", MaxOutput: 2 << 20}))
		if err != nil || string(result.Stdout) != input {
			t.Errorf("%d: %.60q became %.60q: %v", i, input, result.Stdout, err)
		}
	}
}

func second(_ ssh.Result, err error) error { return err }

// No one can take the lock while a script of the previous holder runs, even if that holder is gone.
// The script's background processes don't block the lock.
func TestFenceKeepsTheNextHolderOut(t *testing.T) {
	needLab(t)
	s := sshtest.New(t, sshtest.Options{})
	path, pipe, daemon := filepath.Join(s.Dir, "lock"), filepath.Join(s.Dir, "pipe"), filepath.Join(s.Dir, "daemon")
	for _, name := range []string{pipe, daemon} {
		if err := syscall.Mkfifo(name, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, worker, bob := dial(t, s.Target("emei")), dial(t, s.Target("emei")), dial(t, s.Target("emei"))
	lock, err := c.Hold(t.Context(), path, claim("alice"))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		_, err := worker.Run(t.Context(), lock.Fence("id", ssh.Command{Label: "write", Script: fmt.Sprintf(
			"cat %s >/dev/null 2>&1 </dev/null &\necho begun >%s\ncat %[2]s >/dev/null\n", daemon, pipe)}))
		ended <- err
	}()
	if text, err := os.ReadFile(pipe); err != nil || string(text) != "begun\n" {
		t.Fatalf("%q, %v", text, err)
	}
	c.Close()
	<-lock.Lost()
	var locked *ssh.LockedError
	waitFor(t, "the holder to be gone", func() bool {
		_, err := bob.Hold(t.Context(), path, claim("bob"))
		return errors.As(err, &locked) && locked.Step
	})
	if locked.Holder != "alice" {
		t.Errorf("the step is of %q", locked.Holder)
	}
	if err := os.WriteFile(pipe, []byte("go on\n"), 0); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	lock, err = bob.Hold(t.Context(), path, claim("bob"))
	if err != nil {
		t.Errorf("after the script's end: %v", err)
	} else {
		lock.Release()
	}
	if err := os.WriteFile(daemon, nil, 0); err != nil { // ends the daemon
		t.Error(err)
	}
}
