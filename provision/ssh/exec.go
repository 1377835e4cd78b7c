package ssh

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/kinstall/kinstall/plan/panics"
)

// A Command is a script for the host's POSIX sh, run once, in the C locale.
type Command struct {
	// Label is a short description for errors: "restart etcd".
	Label string
	// Script is run unchanged. It is sent on standard input, so it may be long (1 MB is fine) and
	// appears in no process list. Quote every value with shell.Quote, and pass secrets in Stdin.
	Script string
	// Functions is shell code that is prepended to Script. It is a separate field, so that the
	// commands for many hosts can share one long string.
	Functions string
	// Stdin is the script's exact standard input. Do not modify it before Run returns.
	//
	// If the connection breaks or ctx is done during the transfer, the script sees an early end of
	// file. A script that stores the payload must compare its size with the shell variable
	// kinstall_stdin, which holds len(Stdin).
	Stdin []byte
	// upload, if set, replaces Stdin.
	upload *source
	// Root runs the script as root: directly if that is the login user, else
	// through sudo.
	Root bool
	// Timeout limits the whole run, regardless of progress, and results in a *TimeoutError. With 0,
	// only ctx limits the run.
	Timeout time.Duration
	// MaxOutput limits standard output, in bytes; 0 selects 1 MiB. A host that sends more is
	// disconnected with an *OutputError.
	MaxOutput int
}

// A Result is the output of a finished command. A long standard error is cut in the middle, with a
// line that notes the omission.
type Result struct {
	Stdout, Stderr []byte
	// ExitCode is 0, or the code of the accompanying *ExitError.
	ExitCode int
}

// bootstrap is the constant command line that runs every command on a host. It is one single-quoted
// line without backslashes or exclamation marks, so all login shells, including the C shells, parse
// it the same way.
//
// Standard input has three sections:
//   - a line "MARK SIZE PAYLOADSIZE", where MARK is a random string
//   - SIZE bytes: the script, followed by a newline and "#MARK"
//   - the payload, which is the script's own standard input
//
// The script must be read without consuming any of the payload. The shell's read builtin consumes a
// pipe byte by byte, so it stops right after the first line. That builtin is too slow for the
// script, at one system call per byte. dd with iflag=fullblock (POSIX.1-2024; coreutils, busybox)
// therefore reads exactly SIZE bytes. "head -c" is not an option, because some implementations read
// ahead into the payload.
//
// MARK at the end of the script proves that the script is complete, so a partial script never runs.
// bootstrap also prints MARK to standard output and standard error, to separate the script's output
// from earlier output of login scripts and sudo. On standard output, MARK is followed by the
// shell's process ID, which Client.kill needs.
//
// If the login or sudo's secure_path omits /usr/local, bootstrap prepends it to PATH, so that
// kinstall's binaries are found before older ones.
const bootstrap = `sh -c '` +
	`case $PATH in */usr/local/bin*) ;; *) PATH=/usr/local/sbin:/usr/local/bin:$PATH ;; esac && ` +
	`IFS=" " read -r kinstall_mark kinstall_size kinstall_stdin && ` +
	`echo "$kinstall_mark $$" && echo "$kinstall_mark" >&2 && ` +
	`kinstall_script=$(dd bs="$kinstall_size" count=1 iflag=fullblock 2>/dev/null) && ` +
	`case $kinstall_script in ` +
	`*"#$kinstall_mark") eval "${kinstall_script%"#$kinstall_mark"}" ;; ` +
	`*) echo "kinstall: the script arrived incomplete" >&2; exit 125 ;; ` +
	`esac'`

// The remote command lines that run a script without and with sudo. The C locale makes messages and
// sort orders the same on all hosts.
const (
	execLine = "env LC_ALL=C " + bootstrap
	sudoLine = "env LC_ALL=C sudo -n -- " + bootstrap
)

// request holds the command line and the input that run one script through bootstrap.
type request struct {
	line   string // the remote command line, one of the constants
	mark   string
	header []byte // all of standard input before the payload
}

func (c *Client) request(cmd Command) (*request, error) {
	r := &request{line: execLine}
	if cmd.Root && c.target.User != "root" {
		if !c.target.Become {
			return nil, &BecomeError{
				Host: c.Host(), User: c.target.User, Reason: "the inventory does not allow it",
				hint: "set become = true in the inventory's ssh block, or log in as root",
			}
		}
		r.line = sudoLine
		if c.become.password {
			r.line = sudoAskingLine
		}
	}
	if strings.IndexByte(cmd.Functions, 0) >= 0 || strings.IndexByte(cmd.Script, 0) >= 0 {
		return nil, fmt.Errorf("%s: %s: the script contains a NUL byte", c.Host(), cmd.label())
	}
	r.mark = "kinstall-" + rand.Text()[:24]
	end := "\n#" + r.mark
	size := int64(len(cmd.Stdin))
	if cmd.upload != nil {
		size = cmd.upload.size
	}
	r.header = fmt.Appendf(nil, "%s %d %d\n%s%s%s", r.mark, len(cmd.Functions)+len(cmd.Script)+len(end), size, cmd.Functions, cmd.Script, end)
	if r.line == sudoAskingLine {
		r.header = slices.Concat([]byte(c.become.given), []byte("\n"), r.header)
	}
	return r, nil
}

func (cmd *Command) label() string {
	if cmd.Label != "" {
		return cmd.Label
	}
	return "command"
}

// Run runs a command and waits for it to finish. At most eight commands run concurrently on one
// connection; others wait.
//
// The error is one of:
//
//   - *ExitError for a non-zero exit code. The Result is still valid.
//   - *ConnError if the command's result was not received.
//   - *BecomeError if sudo did not start the command.
//   - An error that wraps ctx's error. Run then tries to kill the command's
//     process group, but does not wait for it.
func (c *Client) Run(ctx context.Context, cmd Command) (Result, error) {
	if err := c.readyToBecome(ctx, cmd.Root); err != nil {
		return Result{}, err
	}
	r, err := c.request(cmd)
	if err != nil {
		return Result{}, err
	}
	ctx, cancel := WithTimeout(ctx, c.Host(), cmd.label(), cmd.Timeout)
	defer cancel()
	if err := c.sessions.Acquire(ctx, 1); err != nil {
		return Result{}, contextError(ctx, c.Host(), cmd.label())
	}
	type outcome struct {
		result Result
		err    error
	}
	ended := make(chan outcome, 1)
	go func() {
		// Release the semaphore in this goroutine, not when Run returns. Run returns as soon as ctx
		// is done, but sshd counts the session until it has ended.
		defer c.sessions.Release(1)
		var result Result
		err := panics.Recover(func() (err error) {
			result, err = c.exec(ctx, cmd, r)
			return err
		})
		ended <- outcome{result, err}
	}()
	select {
	case o := <-ended:
		if o.err != nil && ctx.Err() != nil {
			return Result{}, contextError(ctx, c.Host(), cmd.label())
		}
		return o.result, o.err
	case <-ctx.Done():
		return Result{}, contextError(ctx, c.Host(), cmd.label())
	}
}

func (c *Client) exec(ctx context.Context, cmd Command, r *request) (Result, error) {
	session, err := c.openSession(ctx, cmd.label())
	if err != nil {
		return Result{}, err
	}
	defer session.Close()
	tooMuch := func(err error) { c.fail(&OutputError{Host: c.Host(), Op: cmd.label(), Err: err}) }
	stdout := newOutput(r.mark, cmd.MaxOutput, tooMuch)
	stderr := newErrorOutput(r.mark, tooMuch)
	session.Stdout, session.Stderr = stdout, stderr
	stop := context.AfterFunc(ctx, func() {
		c.onPanic.Guard(func() {
			if pid, ok := processID(stdout.Bytes(), r.mark); ok {
				c.kill(pid, cmd.Root)
			}
			stdout.discard() // the host may keep the session open
			stderr.discard()
			_ = session.Signal(gossh.SIGKILL)
			session.Close()
		})
	})
	defer stop()
	stdin, err := session.StdinPipe()
	if err != nil {
		return Result{}, fmt.Errorf("%s: %s: %w", c.Host(), cmd.label(), err)
	}
	c.dialer.execs.Add(1)
	if err := session.Start(r.line); err != nil {
		return Result{}, c.startError(cmd.label(), err)
	}
	payload := io.Reader(bytes.NewReader(cmd.Stdin))
	if cmd.upload != nil {
		payload = cmd.upload
	}
	written := make(chan struct{})
	c.onPanic.Go(func() {
		defer close(written)
		// Ignore write errors, because a command need not read all its input. If the connection is
		// lost, session.Wait reports that the exit status is missing.
		_, _ = io.Copy(stdin, io.MultiReader(bytes.NewReader(r.header), payload))
		_ = stdin.Close()
	})
	waitErr := session.Wait()
	session.Close()
	<-written // the caller may change cmd.Stdin now

	code, err := c.exitCode(waitErr, cmd.label())
	if flood := cmp.Or(stdout.exceeded(), stderr.exceeded()); flood != nil {
		return Result{}, &OutputError{Host: c.Host(), Op: cmd.label(), Err: flood}
	}
	if err != nil {
		return Result{}, err
	}
	out, started := afterMark(stdout.Bytes(), r.mark)
	errOut, _ := afterMark(stderr.Bytes(), r.mark)
	if !started {
		return Result{}, c.notStarted(r, cmd.label(), out, stderr.Bytes())
	}
	result := Result{Stdout: out, Stderr: errOut, ExitCode: code}
	if code == 126 && len(out)+len(errOut) == 0 && r.line != execLine { // bootstrap discards the error of its first program
		errOut = []byte("the shell can't start programs; if sudoers sets noexec, give this user's rule the tag EXEC")
	}
	if code != 0 {
		return result, &ExitError{Host: c.Host(), Command: cmd.label(), ExitCode: code, Stderr: errOut}
	}
	return result, nil
}

// exitCode returns a session's exit status, or an error if it ended without one.
func (c *Client) exitCode(waitErr error, label string) (int, error) {
	var exit *gossh.ExitError
	var missing *gossh.ExitMissingError
	switch {
	case waitErr == nil:
		return 0, nil
	case errors.As(waitErr, &exit):
		if code := exit.ExitStatus(); code > 0 && code < 256 {
			return code, nil
		}
		return 0, &ConnError{Host: c.Host(), Op: label, Err: fmt.Errorf("the host sent the invalid exit status %d", exit.ExitStatus())}
	case !errors.As(waitErr, &missing):
		return 0, &ConnError{Host: c.Host(), Op: label, Err: waitErr, temporary: true}
	case c.ended():
		return 0, c.lost(label)
	}
	return 0, &ConnError{Host: c.Host(), Op: label, Err: errors.New("the session ended without an exit status"), temporary: true}
}

// The method ended reports whether the connection is closed. It waits up to 100 ms, because an
// operation can fail just before the client detects that the connection is lost.
func (c *Client) ended() bool {
	timer := time.NewTimer(100 * time.Millisecond)
	defer timer.Stop()
	select {
	case <-c.done:
		return true
	case <-timer.C:
		return false
	}
}

func (c *Client) startError(label string, err error) error {
	if c.ended() {
		return c.lost(label)
	}
	return &ConnError{Host: c.Host(), Op: label, Err: fmt.Errorf("sshd did not start the command: %w", err)}
}

const (
	sessionRetryMin = 10 * time.Millisecond
	sessionRetryMax = 250 * time.Millisecond
	sessionTimeout  = 30 * time.Second
)

// openSession opens a session, and retries while sshd is at its MaxSessions limit. Hardened hosts
// may allow fewer sessions than maxSessions.
//
// Even a host with the default limit occasionally refuses a session. This happens when the request
// for a new session arrives together with the message that closes an old session. sshd then
// processes the request before it frees the old session.
func (c *Client) openSession(ctx context.Context, label string) (*gossh.Session, error) {
	deadline := time.Now().Add(sessionTimeout)
	for pause := sessionRetryMin; ; pause = min(2*pause, sessionRetryMax) {
		session, err := openChannel(c, c.conn.NewSession)
		var refused *gossh.OpenChannelError
		switch {
		case err == nil:
			return session, nil
		case !errors.As(err, &refused):
			return nil, c.lost(label)
		case refused.Reason == gossh.Prohibited:
			return nil, &ConnError{
				Host: c.Host(), Op: label, Err: errors.New("sshd refuses to open a session: " + lastLines([]byte(refused.Message))),
				hint: "the user can log in but can't run commands: check for options such as ForceCommand and restrict in the host's sshd_config and in the user's authorized_keys",
			}
		case time.Now().After(deadline):
			return nil, &ConnError{
				Host: c.Host(), Op: label, Err: fmt.Errorf("sshd refuses to open a session: %s", lastLines([]byte(refused.Message))), temporary: true,
				hint: "sshd refuses further sessions on the connection: raise MaxSessions in its sshd_config to 10, the default",
			}
		}
		timer := time.NewTimer(pause/2 + mathrand.N(pause))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, contextError(ctx, c.Host(), label)
		case <-c.done:
			timer.Stop()
			return nil, c.lost(label)
		}
	}
}

// afterMark returns the output that follows the line containing mark, and whether that line exists.
// If it does not exist, all of out is returned.
func afterMark(out []byte, mark string) ([]byte, bool) {
	_, line, found := bytes.Cut(out, []byte(mark))
	if found {
		_, after, whole := bytes.Cut(line, []byte("\n"))
		if whole {
			return after, true
		}
	}
	return out, false
}

// processID returns the shell's process ID, which bootstrap prints after mark on standard output.
func processID(out []byte, mark string) (pid int, ok bool) {
	_, line, _ := bytes.Cut(out, []byte(mark+" "))
	digits, _, whole := bytes.Cut(line, []byte("\n"))
	pid, err := strconv.Atoi(string(digits))
	return pid, whole && err == nil && pid > 1
}

// killTimeout limits the attempt to kill a command whose context is done.
const killTimeout = 5 * time.Second

// killFunction is shell code that defines kinstall_kill, which kills the process group of a given
// process ID. It first checks that the process runs a kinstall script, so it can't kill an
// unrelated process that has reused the ID.
const killFunction = `kinstall_runs() { grep -qs kinstall_script "/proc/$1/cmdline"; }
kinstall_kill() {
	if kinstall_runs "$1" && read -r stat <"/proc/$1/stat"; then
		set -- $stat
		kill -KILL "-$5"
	fi
}
`

// kill kills a remote command by running kill(1) in another session. SSH signals are not enough,
// because sshd does not deliver them to root sessions or through sudo.
func (c *Client) kill(pid int, root bool) {
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	r, err := c.request(Command{Root: root, Script: killFunction + fmt.Sprintf("kinstall_kill %d\n", pid)})
	if err != nil {
		return
	}
	session, err := c.openSession(ctx, "kill")
	if err != nil {
		return
	}
	defer session.Close()
	defer context.AfterFunc(ctx, func() { session.Close() })()
	session.Stdin = bytes.NewReader(r.header)
	c.dialer.execs.Add(1)
	_ = session.Run(r.line)
}

// notStarted returns the error for a command whose script never started, because sudo or the login
// shell failed.
func (c *Client) notStarted(r *request, label string, stdout, stderr []byte) error {
	if r.line != execLine {
		e := &BecomeError{Host: c.Host(), User: c.target.User, Stderr: slices.Clone(stderr)}
		e.Reason, e.hint = sudoFailure(string(stderr), c.target.User, c.become.given != "")
		return e
	}
	said := lastLines(append(slices.Clone(stdout), stderr...))
	if said == "" {
		said = "no output"
	}
	hint := "the login user needs a shell that runs commands, and env, sh and dd in its PATH"
	if other := otherUser.FindStringSubmatch(said); other != nil {
		hint = fmt.Sprintf("this image does not allow logins as %s: set user = %q in the inventory's ssh block", c.target.User, other[1])
	}
	return &ConnError{Host: c.Host(), Op: label, Err: fmt.Errorf("the login shell of %s did not run sh: %s", c.target.User, said), hint: hint}
}

// otherUser matches the output of the forced command that cloud-init installs for root.
var otherUser = regexp.MustCompile(`Please login as the user "([\w.-]+)"`)
