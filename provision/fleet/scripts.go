package fleet

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

const (
	// killTimeout limits the attempt to kill a script that timed out. The limit is long because
	// kinstall may have to reconnect first: detecting a dead connection can take a minute, and
	// reacquiring the lock can take DefaultRetakeTimeout.
	killTimeout = 2 * time.Minute
	// interruptTimeout replaces killTimeout after an interrupt, when the user is waiting for
	// kinstall to exit.
	interruptTimeout = 5 * time.Second
	// longestPause is the maximum polling interval for a long-running script.
	longestPause = 5 * time.Second
)

// Attempts is how many times a script is sent if its connection breaks.
const Attempts = 3

// ScriptHeader starts every script except the probe. It stops at the first error, makes new files
// private, and removes temporary files on exit.
//
// The clients of systemd, Docker and containerd get a timeout, because a client that waits for a
// hung daemon would outlive the SSH session. They run in the foreground to stay in the script's
// process group.
//
// A renamed file keeps the SELinux context of its original location, so the header relabels it,
// even in permissive mode.
//
// A killed script can't remove its temporary files. Their names include the lock's token (see
// ssh.Lock.Fence), which differs for each run. The next run that writes to the directory can
// therefore recognize the old files and remove them.
//
//go:embed header.sh
var ScriptHeader string

// Change runs a script that changes the host. It requires this host's lock, and the locks of a
// majority of the control-plane and etcd hosts, so that no other apply can run. The script verifies
// the host's lock again before it starts (see ssh.Lock.Fence).
//
// If the connection breaks, Change reconnects and queries the script's outcome. If the script never
// started, Change sends it again.
//
// If the lock was lost, nothing was done and the error is a *LockLostError. Other errors come from
// ssh.Client.Run.
func (m *Machine) Change(ctx context.Context, command ssh.Command) (ssh.Result, error) {
	if m.transcript != nil {
		return m.transcript.change(command)
	}
	command = withText(command)
	if batch.Of(ctx) != nil && len(command.Stdin) == 0 {
		return m.ChangeTogether(ctx, &ScriptPart{Command: command})
	}
	name := m.Host.Name
	locks := m.fleet.locks.Load()
	if locks == nil {
		return ssh.Result{}, fmt.Errorf("%s: %s: %w", name, command.Label, ErrNotLocked)
	}
	ctx, cancel := ssh.WithTimeout(ctx, name, command.Label, m.fleet.Options.Deadlines.OfStep(""))
	defer cancel()
	command.Script = m.fleet.factorScript() + opening(ctx) + command.Script
	for attempt := 1; ; attempt++ {
		lock, err := m.fleet.locked(ctx, m)
		if err != nil {
			return ssh.Result{}, err
		}
		if err := locks.checkMajority(); err != nil {
			return ssh.Result{}, fmt.Errorf("%s: %s: not started: %w", name, command.Label, err)
		}
		id := ssh.NewToken()
		result, err := m.SSH().Run(ctx, lock.Fence(id, command))
		state, _ := ssh.Unended(err)
		if ssh.IsConnectionLost(err) || ctx.Err() != nil {
			result, state, err = m.outcome(ctx, command, id, err)
		}
		if state == ssh.NotBegun {
			if attempt < Attempts && ctx.Err() == nil {
				continue
			}
			return result, fmt.Errorf("%w; the script was not started", err)
		}
		if holder, fenced := ssh.Fenced(err); fenced {
			lost := &LockLostError{Host: name, Err: &ssh.TokenError{Host: name, Path: LockPath, Holder: holder}}
			m.lock.set(nil, lost)
			locks.lose(lost)
			return ssh.Result{}, lost
		}
		if ssh.IsConnectionLost(err) || errors.As(err, new(*ssh.TimeoutError)) || errors.As(err, new(*ssh.OutputError)) {
			err = fmt.Errorf("%w; the result is unknown: apply again to find out", err)
		}
		return result, err
	}
}

// The method outcome recovers the result of a script after ssh.Client.Run was interrupted, for
// example by a broken connection. It polls the host until the script has ended. If the result is
// unavailable, it returns the original error from Run, which the caller passes as "unseen", and, if
// known, the script's state. When ctx is done, it kills the script, so that the script can't
// overlap with later steps.
func (m *Machine) outcome(ctx context.Context, command ssh.Command, id string, unseen error) (_ ssh.Result, state string, _ error) {
	ask := func(ctx context.Context, kill bool) (ssh.Result, error) {
		lock, err := m.fleet.locked(ctx, m)
		if err != nil {
			return ssh.Result{}, err
		}
		return m.read(ctx, ssh.Command{Label: command.Label, Root: command.Root, MaxOutput: command.MaxOutput, Script: lock.Outcome(id, kill)})
	}
	for pause := retakePause; ; pause = min(2*pause, longestPause) {
		over := ctx.Err() != nil
		asking, cancel := ctx, context.CancelFunc(func() {})
		if over {
			limit := m.fleet.Scaled(killTimeout)
			if errors.Is(ctx.Err(), context.Canceled) {
				limit = interruptTimeout
			}
			asking, cancel = context.WithTimeout(context.WithoutCancel(ctx), limit)
		}
		result, err := ask(asking, over)
		cancel()
		state, unended := ssh.Unended(err)
		switch {
		case state == ssh.NotBegun, state == ssh.Killed:
			return result, state, unseen
		case !unended && (err == nil || errors.As(err, new(*ssh.ExitError))):
			return result, "", err
		case over, errors.As(err, new(*LockLostError)):
			return ssh.Result{}, "", unseen
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// read runs a read-only script and retries if the connection breaks. Deadlines.Observe limits all
// attempts together.
func (m *Machine) read(ctx context.Context, command ssh.Command) (ssh.Result, error) {
	if m.transcript != nil {
		return m.transcript.read()
	}
	ctx, cancel := ssh.WithTimeout(ctx, m.Host.Name, command.Label, m.fleet.Options.Deadlines.Observe)
	defer cancel()
	command.Script = m.fleet.factorScript() + command.Script
	for attempt := 1; ; attempt++ {
		result, err := m.SSH().Run(ctx, command)
		if !ssh.IsConnectionLost(err) || attempt == Attempts || ctx.Err() != nil {
			return result, err
		}
		if _, again := m.fleet.Connect(ctx, m.Host.Name); again != nil {
			return result, fmt.Errorf("%w; on retry: %w", err, again)
		}
	}
}

// maxEmbeddedInput is the largest input, in bytes, that is embedded in its script.
const maxEmbeddedInput = 256 << 10

// withText moves a script's standard input into a shell variable, unless the input is too large or
// contains a NUL byte. Only a script without standard input can join a batch. Shells differ in how
// they treat non-ASCII bytes, so those bytes are escaped for printf's %b.
func withText(command ssh.Command) ssh.Command {
	input := command.Stdin
	if len(input) == 0 || len(input) > maxEmbeddedInput || bytes.IndexByte(input, 0) >= 0 {
		return command
	}
	var text []byte
	for _, b := range input {
		if b == '\\' || b >= 0x80 {
			text = fmt.Appendf(text, `\0%03o`, b)
		} else {
			text = append(text, b)
		}
	}
	command.Script, command.Stdin = "kinstall_text="+shell.Quote(string(text))+"\n"+command.Script, nil
	return command
}

// Command returns a command that runs a script as root, without input.
func Command(label, script string) ssh.Command {
	return ssh.Command{Label: label, Script: script, Root: true}
}

// Script runs a short script that changes the host, as root and without input.
func (m *Machine) Script(ctx context.Context, label, body string) error {
	_, err := m.Output(ctx, label, body)
	return err
}

// Output is like Script, but returns the script's standard output.
func (m *Machine) Output(ctx context.Context, label, body string) (string, error) {
	result, err := m.Change(ctx, Command(label, ScriptHeader+body))
	return string(result.Stdout), err
}

// Look runs a read-only script as root and returns its standard output. It needs no lock, and
// retries if the connection breaks.
func (m *Machine) Look(ctx context.Context, label, body string) (string, error) {
	result, err := m.read(ctx, Command(label, ScriptHeader+body))
	return string(result.Stdout), err
}

// openingKey is the context key for the script prefix that WithOpening sets.
type openingKey struct{}

func opening(ctx context.Context) string {
	script, _ := ctx.Value(openingKey{}).(string)
	return script
}

// WithOpening returns a context that carries a script prefix. Machine.Change puts that prefix in
// front of every script that it runs with this context.
func WithOpening(ctx context.Context, script string) context.Context {
	return context.WithValue(ctx, openingKey{}, script)
}
