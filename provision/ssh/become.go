package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"golang.org/x/sync/semaphore"
)

// A Password is redacted when it is formatted.
type Password string

func (Password) String() string { return "(a password)" }

// GoString implements fmt.GoStringer.
func (Password) GoString() string { return "(a password)" }

// The type "become" records whether sudo works on a host, and whether it requires a password.
type become struct {
	given Password

	asking *semaphore.Weighted // a mutex that guards the fields below; held while sudo is tested
	asked  bool
	// The field "password" is true if sudo requires a password and has accepted the user's
	// password.
	password bool
	err      error // why sudo failed

	// The field known caches whether sudo requires a password, by host and user. All clients of a
	// Dialer share the cache. Without it, each new connection would test sudo again, which triples
	// the time to connect if sudo is slow.
	known *sync.Map
	host  string
}

func newBecome(d *Dialer, t *Target) become {
	return become{given: d.opts.BecomePassword, asking: semaphore.NewWeighted(1), known: &d.becoming, host: t.User + "@" + t.hostPort() + " " + t.Bastion.key()}
}

// becomeLine is the command that tests sudo when the user has given a password. It prints
// becomeFree if sudo needs no password, and becomeAsked if sudo accepts the password. The caller
// sends the password only once on standard input, because repeated failures may lock the account.
const (
	becomeFree  = "kinstall: no password"
	becomeAsked = "kinstall: password"
	becomeLine  = `env LC_ALL=C sh -c '` +
		`if sudo -n -- sh -c : 2>/dev/null; then echo "` + becomeFree + `"; ` +
		`else sudo -k -S -- sh -c : && echo "` + becomeAsked + `"; fi'`
)

// sudoAskingLine replaces sudoLine on hosts where sudo requires a password. The password is the
// first line of standard input. sudo reads it byte by byte, so the rest of the input remains for
// the script.
//
// If sudo no longer asks for a password, that line reaches the shell, which skips it. Otherwise the
// bootstrap command would mistake the password for its random marker and print it.
var sudoAskingLine = "env LC_ALL=C sudo -k -S -- " + strings.Replace(bootstrap,
	`kinstall_stdin && `,
	`kinstall_stdin && case $kinstall_mark in `+
		`kinstall-????????????????????????) ;; `+
		`*) IFS=" " read -r kinstall_mark kinstall_size kinstall_stdin ;; esac && `, 1)

// readyToBecome checks, once per connection, whether sudo requires a password and accepts the
// user's password. If the user gave no password, it skips the check. Any problem with sudo is then
// reported when the first privileged command fails.
func (c *Client) readyToBecome(ctx context.Context, root bool) error {
	if !root || !c.target.Become || c.target.User == "root" || c.become.given == "" {
		return nil
	}
	if err := c.become.asking.Acquire(ctx, 1); err != nil {
		return contextError(ctx, c.Host(), "become root")
	}
	defer c.become.asking.Release(1)
	if c.become.asked {
		return c.become.err
	}
	if password, known := c.become.known.Load(c.become.host); known {
		c.become.asked = true
		c.become.password, _ = password.(bool)
		return nil
	}
	password, err := c.tryPassword(ctx)
	if err != nil && !errors.As(err, new(*BecomeError)) {
		return err // not cached: the next call may succeed
	}
	c.become.asked, c.become.password, c.become.err = true, password, err
	if err == nil {
		c.become.known.Store(c.become.host, password)
	}
	return err
}

// tryPassword reports whether sudo requires a password. It returns an error if sudo rejects the
// user's password.
func (c *Client) tryPassword(ctx context.Context) (wanted bool, err error) {
	const label = "become root"
	if err := c.sessions.Acquire(ctx, 1); err != nil {
		return false, contextError(ctx, c.Host(), label)
	}
	defer c.sessions.Release(1)
	session, err := c.openSession(ctx, label)
	if err != nil {
		return false, err
	}
	defer session.Close()
	defer context.AfterFunc(ctx, func() { session.Close() })()
	tooMuch := func(err error) { c.fail(&OutputError{Host: c.Host(), Op: label, Err: err}) }
	stdout, stderr := newOutput("", maxLogin, tooMuch), newErrorOutput("", tooMuch)
	session.Stdout, session.Stderr = stdout, stderr
	session.Stdin = io.MultiReader(strings.NewReader(string(c.become.given)), strings.NewReader("\n"))
	c.dialer.execs.Add(1)
	err = session.Run(becomeLine)
	if ctx.Err() != nil {
		return false, contextError(ctx, c.Host(), label)
	}
	said := string(stdout.Bytes())
	switch {
	case strings.Contains(said, becomeAsked):
		return true, nil
	case strings.Contains(said, becomeFree):
		return false, nil
	}
	if _, err := c.exitCode(err, label); err != nil {
		return false, err
	}
	e := &BecomeError{Host: c.Host(), User: c.target.User, Stderr: stderr.Bytes()}
	e.Reason, e.hint = sudoFailure(string(e.Stderr), c.target.User, true)
	return false, e
}

// sudoFailed is the reason for an unrecognized failure. The error then quotes sudo's output.
const sudoFailed = "sudo failed"

// sudoFailure returns a reason and a hint for sudo's error output. It recognizes the common English
// messages of sudo and sudo-rs. For any other output, the reason is sudoFailed.
func sudoFailure(stderr, user string, given bool) (reason, hint string) {
	grant := fmt.Sprintf("allow it on the host with \"%s ALL=(ALL:ALL) NOPASSWD: ALL\" in a file under /etc/sudoers.d, or log in as root", user)
	has := func(words ...string) bool {
		for _, s := range words {
			if strings.Contains(strings.ToLower(stderr), s) {
				return true
			}
		}
		return false
	}
	switch {
	case has("you must have a tty"):
		return "sudo requires a terminal (requiretty), but kinstall does not use one", fmt.Sprintf("put \"Defaults:%s !requiretty\" into a file under /etc/sudoers.d on the host", user)
	case has("not in the sudoers", "not allowed to", "may not run sudo", "i'm afraid i can't do that"):
		return fmt.Sprintf("%s is not allowed to use sudo", user), grant
	case has("command not found", "sudo: not found", "no such file"):
		return "sudo is not installed", "install sudo on the host, or log in as root"
	case given && has("incorrect", "try again", "authentication failed"):
		return fmt.Sprintf("sudo rejected the password for %s", user), "give the sudo password of this host; apply hosts with a different password separately, with -limit"
	case !given && has("password is required", "terminal is required", "askpass", "authentication is required"):
		return "sudo requires a password", "-ask-become-password prompts for it once for all hosts (-become-password-file and -become-password-env read it from a file or a variable); or " + grant
	}
	return sudoFailed, grant
}
