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
	// killTimeout bounds the attempt to kill a script whose time is over: it may take a
	// minute until a connection is known to be dead, and DefaultRetakeTimeout to have the
	// lock back over the next one.
	killTimeout = 2 * time.Minute
	// interruptTimeout bounds it for a user who waits for the program to end.
	interruptTimeout = 5 * time.Second
	// longestPause lies between two questions about a script that runs for minutes.
	longestPause = 5 * time.Second
)

// Attempts is how often a script is sent whose connection breaks.
const Attempts = 3

// ScriptHeader opens every script but the probe's: fail at the first error, nothing
// readable by others, no temporary file left behind however it ends.
//
// systemd, Docker and containerd are given a time: a client that waits for a
// daemon that hangs would outlive the script's session. In the foreground, it
// stays in the script's process group.
//
// What is put in its place by a rename has the SELinux context of where it was made, and
// is given that of its place, also where SELinux only warns.
//
// A script that was killed, with its host perhaps, could not remove its temporary
// files. Their names tell whose they are by the token of the lock (see ssh.Lock.Fence):
// the next run that writes to a directory removes those of earlier ones.
//
//go:embed header.sh
var ScriptHeader string

// Change runs a script that changes the host: under the host's lock, which the
// script itself looks at before it begins (see ssh.Lock.Fence), and only while no
// other kinstall can be at work on the cluster.
//
// When the connection breaks meanwhile, the host is asked over the next one what
// became of the script, and it is sent again if it was not begun.
//
// Errors: *LockLostError, with nothing done; what ssh.Client.Run returns.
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
	command.Script = opening(ctx) + command.Script
	for attempt := 1; ; attempt++ {
		lock, err := m.fleet.locked(ctx, m)
		if err != nil {
			return ssh.Result{}, err
		}
		if err := locks.alone(); err != nil {
			return ssh.Result{}, fmt.Errorf("%s: %s: not begun: %w", name, command.Label, err)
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
			return result, fmt.Errorf("%w; it was not begun", err)
		}
		if holder, fenced := ssh.Fenced(err); fenced {
			lost := &LockLostError{Host: name, Err: &ssh.TokenError{Host: name, Path: LockPath, Holder: holder}}
			m.lock.set(nil, lost)
			locks.lose(lost)
			return ssh.Result{}, lost
		}
		if ssh.IsConnectionLost(err) || errors.As(err, new(*ssh.TimeoutError)) || errors.As(err, new(*ssh.OutputError)) {
			err = fmt.Errorf("%w; whether it took effect is not known: apply again to find out", err)
		}
		return result, err
	}
}

// outcome waits for the end of a script that Run has not seen, and returns what Run
// would have returned. If there is no outcome, or it can't be learnt, the error is the
// one that Run did return; the state says more, as far as it is known. When ctx has
// ended, the script is killed, so that it does not go on beside what follows.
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
			limit := killTimeout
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

// read runs a script that changes nothing, again when the connection breaks
// meanwhile, within Deadlines.Observe in all.
func (m *Machine) read(ctx context.Context, command ssh.Command) (ssh.Result, error) {
	if m.transcript != nil {
		return m.transcript.read()
	}
	ctx, cancel := ssh.WithTimeout(ctx, m.Host.Name, command.Label, m.fleet.Options.Deadlines.Observe)
	defer cancel()
	for attempt := 1; ; attempt++ {
		result, err := m.SSH().Run(ctx, command)
		if !ssh.IsConnectionLost(err) || attempt == Attempts || ctx.Err() != nil {
			return result, err
		}
		if _, again := m.fleet.Connect(ctx, m.Host.Name); again != nil {
			return result, fmt.Errorf("%w; again: %w", err, again)
		}
	}
}

// largestText is the most input, in bytes, that travels as a part of its script.
const largestText = 256 << 10

// withText has a script find its input in a variable, where that can be: it may then be a part
// of another script. Shells differ in what they make of bytes beyond ASCII, so these are
// escaped for printf's %b.
func withText(command ssh.Command) ssh.Command {
	input := command.Stdin
	if len(input) == 0 || len(input) > largestText || bytes.IndexByte(input, 0) >= 0 {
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

// Command is a script without payload, run as root.
func Command(label, script string) ssh.Command {
	return ssh.Command{Label: label, Script: script, Root: true}
}

// Script runs a short script without payload as root.
func (m *Machine) Script(ctx context.Context, label, body string) error {
	_, err := m.Output(ctx, label, body)
	return err
}

// Output runs a script that changes the host as root and returns what it printed.
func (m *Machine) Output(ctx context.Context, label, body string) (string, error) {
	result, err := m.Change(ctx, Command(label, ScriptHeader+body))
	return string(result.Stdout), err
}

// Look runs a script that changes nothing as root and returns what it printed. It
// needs no lock, and is run again when the connection breaks.
func (m *Machine) Look(ctx context.Context, label, body string) (string, error) {
	result, err := m.read(ctx, Command(label, ScriptHeader+body))
	return string(result.Stdout), err
}

// openingKey is the key, in a step's context, of what its scripts begin with.
type openingKey struct{}

func opening(ctx context.Context) string {
	script, _ := ctx.Value(openingKey{}).(string)
	return script
}

// WithOpening has all scripts that change a host in this context begin with another.
func WithOpening(ctx context.Context, script string) context.Context {
	return context.WithValue(ctx, openingKey{}, script)
}
