package ssh

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/kinstall/kinstall/plan/clean"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/shell"
)

// maxMissedHeartbeats is the number of missed heartbeats after which the host considers a lock's
// holder dead.
const maxMissedHeartbeats = 4

// releaseTimeout limits the wait for a lock's remote process to exit.
const releaseTimeout = 5 * time.Second

// A Lock is an flock(2) on a file of the host, held by the remote process of an SSH session.
type Lock struct {
	session *gossh.Session
	stdin   io.WriteCloser
	lost    chan struct{}
	stop    chan struct{}
	once    sync.Once
	found   bool
	path    string
	token   string // from the Claim
	client  *Client
	discard atomic.Bool // whether Release removes the upload directories; see DiscardUploads
}

// DiscardUploads sets whether Release removes all upload (staging) directories on the host,
// including those of other connections and users. The host removes them before it frees the lock,
// so it can't remove files that the next holder has uploaded.
func (l *Lock) DiscardUploads(discard bool) { l.discard.Store(discard) }

// Found reports whether a file matched Claim.Find when the lock was taken.
func (l *Lock) Found() bool { return l.found }

// Lost is closed when the lock is no longer held: after Release, or when the connection or the
// remote process ends. Work that needs the lock must then stop.
func (l *Lock) Lost() <-chan struct{} { return l.lost }

// Release frees the lock and empties its file. It waits up to 5 s for the host to do so.
func (l *Lock) Release() {
	l.once.Do(func() {
		close(l.stop)
		lines := releaseLine + "\n"
		if l.discard.Load() && l.client.forgetStaging() {
			lines = discardLine + "\n" + lines
		}
		go func() { // the write can block if the network drops all packets
			_, _ = io.WriteString(l.stdin, lines)
			_ = l.stdin.Close()
		}()
		timer := time.NewTimer(releaseTimeout)
		defer timer.Stop()
		select {
		case <-l.lost:
		case <-timer.C:
		}
		l.session.Close()
	})
}

// A Claim identifies the run that takes a lock. Its Holder and Token are written to the lock file.
type Claim struct {
	// Holder is one line that identifies the holder to others: user, machine, process and start
	// time.
	Holder string
	// Token is the fencing token: a random value that each script compares with the lock file, to
	// verify that its run still owns the lock (see Fence). It is not secret. A run generates a new
	// token each time it locks its hosts.
	Token string
	// Find holds unquoted shell glob patterns. As soon as the lock is held, the host checks whether
	// any file matches them. Lock.Found returns the result.
	Find string
}

// NewToken returns a unique fencing token.
func NewToken() string { return rand.Text() }

// Hold locks the file path on the host without waiting, and writes the claim to it. The file is
// created if necessary and never removed. Hold runs as root if the target allows it, and otherwise
// as the login user.
//
// The lock is held until Release or until the connection ends. If the connection dies silently, the
// host notices the missing heartbeat within four keepalive intervals. The error is a *LockedError
// if another process holds the lock, or if a fenced script of a previous holder is still running.
func (c *Client) Hold(ctx context.Context, path string, claim Claim) (*Lock, error) {
	return c.acquireLock(ctx, path, claim, "")
}

// Retake reacquires a lock after the connection that held it was lost. The lock file must still
// hold claim.Token, or the error is a *TokenError. An unchanged token proves that no other run held
// the lock in between, because a new holder overwrites the token and Release clears it.
//
// The remote process that held the lock for the lost connection may still be running. Retake kills
// that process. The error is a *LockedError if the lock is not free within 2 s after that.
func (c *Client) Retake(ctx context.Context, path string, claim Claim) (*Lock, error) {
	return c.acquireLock(ctx, path, claim, "yes")
}

func (c *Client) acquireLock(ctx context.Context, path string, claim Claim, again string) (*Lock, error) {
	label := "lock " + path
	cmd := Command{Label: label, Root: c.target.Become, Script: c.lockScript(path, claim, again)}
	if err := c.readyToBecome(ctx, cmd.Root); err != nil {
		return nil, err
	}
	r, err := c.request(cmd)
	if err != nil {
		return nil, err
	}
	if err := c.sessions.Acquire(ctx, 1); err != nil {
		return nil, contextError(ctx, c.Host(), label)
	}
	type outcome struct {
		lock *Lock
		err  error
	}
	ended := make(chan outcome, 1)
	go func() {
		var lock *Lock
		err := panics.Recover(func() (err error) {
			lock, err = c.hold(ctx, path, cmd, r)
			return err
		})
		if err != nil {
			c.sessions.Release(1)
		} else {
			lock.path, lock.token, lock.client = path, claim.Token, c
		}
		ended <- outcome{lock, err}
	}()
	select {
	case o := <-ended:
		if o.err != nil && ctx.Err() != nil {
			return nil, contextError(ctx, c.Host(), label)
		}
		return o.lock, o.err
	case <-ctx.Done():
		c.onPanic.Go(func() { // the lock may have been acquired at the last moment
			if o := <-ended; o.lock != nil {
				o.lock.Release()
			}
		})
		return nil, contextError(ctx, c.Host(), label)
	}
}

// The lock protocol uses two files and a directory on the host. The "holder process" is the remote
// shell that runs lockScript. A "fenced script" is a script that Lock.Fence has wrapped.
//
// PATH is locked exclusively with flock(2) by the holder process. Its two lines are Claim.Holder
// and Claim.Token.
//
// PATH.writers holds the ID of the holder process. Each fenced script holds a shared lock on this
// file while it runs. A new holder locks the file exclusively before writing its token. The token
// therefore can't change while a script runs, and scripts of different holders never overlap.
//
// PATH.runs is a private directory that stores the results of the current holder's fenced scripts,
// so that they can be read after a lost connection. Each script has an ID. The file named ID holds
// "begun PID" and later the exit code. ID.out and ID.err hold the output. The script and
// Lock.Outcome both try to create the file ID, and only the first succeeds. If Outcome is first,
// the script never runs.

// The commands that the client sends to the remote process that holds a lock, one per line. An
// empty line is a heartbeat.
const (
	releaseLine = "release"
	discardLine = "discard" // see Lock.DiscardUploads
)

// Timeouts for taking a lock. holderTimeout is how long Retake waits for the lost connection's
// remote process to exit. writersTimeout is how long Hold waits for running scripts to finish. Such
// a script belongs to a previous lock holder or to the host's periodic repair job, which runs every
// minute and can be slow on a busy host.
const (
	holderTimeout  = 2 * time.Second
	writersTimeout = 10 * time.Second
)

// lockScript returns the script that takes the lock, prints the result, and holds the lock for as
// long as heartbeats arrive. Only the script's shell has the locked file open (as descriptor 9), so
// the lock is freed when that shell exits.
//
// The holder's name and token stay in the lock file, so that Retake can recognize its own lock
// after a disconnect. Only a release clears them.
func (c *Client) lockScript(path string, claim Claim, again string) string {
	return shell.Set("lock", path, "again", again, "name", clean.Text(strings.ReplaceAll(claim.Holder, "\n", " ")), "own", claim.Token,
		"find", claim.Find, "discard", discardLine, "staging", stagingPattern, "heartbeat_timeout", fmt.Sprintf("%.3f", (maxMissedHeartbeats*c.keepAlive).Seconds()),
		"writers_timeout", fmt.Sprint(writersTimeout.Seconds()), "holder_timeout", fmt.Sprint(holderTimeout.Seconds())) + holdScript
}

// Exit codes that Fence and Outcome use when the wrapped script did not run or has not finished.
const (
	exitFenced  = 96 // the lock belongs to another run
	exitUnended = 95
)

// Prefixes of the messages that accompany exitFenced and exitUnended on standard error. The prefix
// "fenced" is followed by the lock's current holder. The prefix "unended" is followed by the
// script's state, such as Running.
const (
	fenced  = "kinstall: fenced: "
	unended = "kinstall: unended: "
)

// States of a script that has no exit code yet.
const (
	Running  = "running"
	Killed   = "killed"    // started but did not finish
	NotBegun = "not begun" // never started, and never will
)

// Fence wraps a command so that it runs only if the lock file still holds this lock's token. No
// other run can take the lock until the script and its foreground children have exited. If the
// token has changed, the script does not run, and Fenced reports true for the error.
//
// The remote process that held the lock need not be alive: a lost connection is harmless as long as
// no other run has taken the lock.
//
// The script also does not run if its input was truncated, or if Outcome has already reported that
// it has not begun. Unended then returns NotBegun for the error.
//
// id must be a unique word. Pass it to Outcome to read the result again.
func (l *Lock) Fence(id string, cmd Command) Command {
	// Read all input before taking the shared lock. If the connection died during the transfer, a
	// script that waited for input would hold the lock and block the next run.
	input, before := "</dev/null", ""
	if len(cmd.Stdin) > 0 {
		input, before = "<&6", spoolScript
	}
	// The script runs in a subshell without the lock's file descriptor, so a daemon that it starts
	// can't inherit the lock. The outer shell holds the lock, and traps signals so that it outlives
	// the script.
	cmd.Script = fmt.Sprintf(`kinstall_lock=%[1]s kinstall_holder= kinstall_token=
kinstall_run=$kinstall_lock.runs/%[2]s
umask 077
kinstall_unended() { echo '%[3]s%[4]s' >&2; exit %[5]d; }
%[6]sif [ -r "$kinstall_lock.writers" ]; then
	exec 8<"$kinstall_lock.writers"
	flock -s 8 || exit
	{ IFS= read -r kinstall_holder; IFS= read -r kinstall_token; } <"$kinstall_lock"
fi 2>/dev/null
if [ "$kinstall_token" != %[7]s ]; then
	printf '%[8]s%%s\n' "$kinstall_holder" >&2
	exit %[9]d
fi
set -C
echo "begun $$" >"$kinstall_run" || kinstall_unended
set +C
trap : HUP INT TERM
(
trap - HUP INT TERM
%[10]s
) 8>&- >>"$kinstall_run.out" 2>>"$kinstall_run.err" %[11]s
set -- "$?"
echo "$1" >>"$kinstall_run"
if [ -s "$kinstall_run.out" ]; then cat "$kinstall_run.out"; fi
if [ -s "$kinstall_run.err" ]; then cat "$kinstall_run.err" >&2; fi
exit "$1"
`, shell.Quote(l.path), shell.Quote(id), unended, NotBegun, exitUnended, before, shell.Quote(l.token), fenced, exitFenced, cmd.Script, input)
	return cmd
}

// spoolScript saves standard input to a temporary file and leaves that file open for reading on
// descriptor 6. It unlinks the file before writing to it, because the input may be secret.
const spoolScript = `if [ -d "$kinstall_lock.runs" ]; then
	exec 7>"$kinstall_run.in" 6<"$kinstall_run.in"
	rm -f -- "$kinstall_run.in"
	cat >&7 || exit
	exec 7>&-
	[ "$(stat -L -c %s /proc/self/fd/6)" -eq "$kinstall_stdin" ] || kinstall_unended
fi
`

// Outcome returns a script that retrieves the result of the earlier command that Fence wrapped with
// the same id. It prints that command's output and exits with its exit code. Use it if the original
// result was not received.
//
// If the earlier command has not finished, pass the error to Unended to get the command's state. If
// kill is true, a command that is still running is killed, and its output so far is printed.
func (l *Lock) Outcome(id string, kill bool) string {
	return killFunction + shell.Set("run", l.path+".runs/"+id, "kill", strconv.FormatBool(kill), "unended", unended, "code", strconv.Itoa(exitUnended),
		"not_begun", NotBegun, "killed", Killed, "running", Running) + outcomeScript
}

// Fenced reports whether err means that a script did not run because the lock's fencing token has
// changed. holder is "" if the lock is free, for example after a reboot.
func Fenced(err error) (holder string, is bool) { return cutExitMessage(err, exitFenced, fenced) }

// Unended reports whether err means that a script from Fence has not finished. It returns Running,
// Killed or NotBegun.
func Unended(err error) (state string, is bool) { return cutExitMessage(err, exitUnended, unended) }

func cutExitMessage(err error, code int, opening string) (rest string, is bool) {
	var exit *ExitError
	if !errors.As(err, &exit) || exit.ExitCode != code {
		return "", false
	}
	_, rest, is = strings.Cut(string(exit.Stderr), opening)
	return clean.Text(strings.TrimSpace(rest)), is
}

func (c *Client) hold(ctx context.Context, path string, cmd Command, r *request) (*Lock, error) {
	session, err := c.openSession(ctx, cmd.label())
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { session.Close() })
	defer stop()
	tooMuch := func(err error) { c.fail(&OutputError{Host: c.Host(), Op: cmd.label(), Err: err}) }
	stderr := newErrorOutput(r.mark, tooMuch)
	session.Stderr = stderr
	fail := func(err error) (*Lock, error) {
		session.Close()
		return nil, err
	}
	stdin, err := session.StdinPipe()
	if err != nil {
		return fail(err)
	}
	stdout, err := session.StdoutPipe()
	if err != nil {
		return fail(err)
	}
	c.dialer.execs.Add(1)
	if err := session.Start(r.line); err != nil {
		return fail(c.startError(cmd.label(), err))
	}
	// Ignore a write error. If the write fails, standard output ends, and the loop below reports
	// that.
	_, _ = stdin.Write(r.header)

	// Limit how much the host may print before it reports whether it got the lock. Output after
	// that is discarded.
	limited := &io.LimitedReader{R: stdout, N: maxLogin}
	lines := bufio.NewReader(limited)
	var before bytes.Buffer // the mark, and what login scripts printed
	for started := false; ; {
		line, err := lines.ReadString('\n')
		switch {
		case err != nil && limited.N <= 0:
			e := &OutputError{Host: c.Host(), Op: cmd.label(), Err: fmt.Errorf("the host sent more than %d bytes and no answer", maxLogin)}
			c.fail(e)
			return fail(e)
		case err != nil:
			return fail(c.holdError(session, cmd, r, before.Bytes(), stderr))
		case !started:
			before.WriteString(line)
			_, started = afterMark([]byte(line), r.mark)
			continue
		case line == "taken\n", line == "busy\n", line == "lost\n":
			text, _ := io.ReadAll(io.LimitReader(lines, 4096))
			_ = stdin.Close()
			holder := clean.Text(strings.TrimSpace(string(text)))
			if line == "lost\n" {
				return fail(&TokenError{Host: c.Host(), Path: path, Holder: holder})
			}
			return fail(&LockedError{Host: c.Host(), Path: path, Holder: holder, Step: line == "busy\n"})
		case line == "held\n", line == "held, found\n":
			lock := &Lock{session: session, stdin: stdin, lost: make(chan struct{}), stop: make(chan struct{}), found: line != "held\n"}
			c.onPanic.Go(func() {
				_, _ = io.Copy(io.Discard, stdout)
				_ = session.Wait()
				c.sessions.Release(1)
				close(lock.lost)
			})
			c.onPanic.Go(func() { lock.heartbeat(c.keepAlive) })
			return lock, nil
		}
		return fail(fmt.Errorf("%s: %s: unexpected answer: %s", c.Host(), cmd.label(), lastLines([]byte(line))))
	}
}

// heartbeat periodically sends an empty line to the remote process that holds the lock. The process
// frees the lock if these lines stop arriving; see lockScript.
func (l *Lock) heartbeat(every time.Duration) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if _, err := l.stdin.Write([]byte("\n")); err != nil {
				return
			}
		case <-l.stop:
			return
		case <-l.lost:
			return
		}
	}
}

// holdError explains why a lock's session ended before the lock was held.
func (c *Client) holdError(session *gossh.Session, cmd Command, r *request, stdout []byte, stderr *output) error {
	code, err := c.exitCode(session.Wait(), cmd.label())
	if err != nil {
		return err
	}
	errOut, _ := afterMark(stderr.Bytes(), r.mark)
	if _, started := afterMark(stdout, r.mark); !started {
		return c.notStarted(r, cmd.label(), stdout, stderr.Bytes())
	}
	if code == 0 {
		return fmt.Errorf("%s: %s: the remote process ended without an answer", c.Host(), cmd.label())
	}
	return &ExitError{Host: c.Host(), Command: cmd.label(), ExitCode: code, Stderr: errOut}
}

//go:embed hold.sh
var holdScript string

//go:embed outcome.sh
var outcomeScript string
