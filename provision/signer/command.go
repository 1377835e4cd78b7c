package signer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
)

// The type command runs a program for each certificate. The program reads a PEM CSR on standard
// input and writes PEM certificates to standard output.
type command struct {
	argv    []string
	dir     string // the inventory's directory; the program runs there, and relative paths start there
	timeout time.Duration
}

func newCommand(s *inventory.Signer) (*command, error) {
	c := &command{argv: s.Command, dir: s.Dir, timeout: s.Timeout}
	program := c.argv[0]
	if strings.Contains(program, "/") && !filepath.IsAbs(program) {
		program = filepath.Join(c.dir, program)
	}
	if _, err := exec.LookPath(program); err != nil {
		return nil, fmt.Errorf("command: %w", err)
	}
	return c, nil
}

func (c *command) String() string { return "command " + strconv.Quote(c.argv[0]) }

// Sign implements Signer. On a timeout or excessive output, it kills the program's whole process
// group. A surviving child process could keep the output pipe open and block Sign.
func (c *command) Sign(ctx context.Context, r Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.argv[0], c.argv[1:]...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "KINSTALL_AUTHORITY="+r.Authority, "KINSTALL_NOT_AFTER="+r.NotAfter.UTC().Format(time.RFC3339))
	cmd.Stdin = bytes.NewReader(r.CSR)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	out, errs := &limitedBuffer{limit: maxAnswer, full: cancel}, &limitedBuffer{limit: 4 * maxQuoted}
	cmd.Stdout, cmd.Stderr = out, errs
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		// The program succeeded, but a child process, such as an agent, kept the output pipe open.
		err = nil
	}
	said := ""
	if text := bytes.TrimSpace(errs.text); len(text) > 0 {
		said = "; standard error: " + quoted(text)
	}
	switch {
	case out.over:
		return nil, fmt.Errorf("answered with more than %d bytes%s", maxAnswer, said)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("gave no answer within %s%s", c.timeout, said)
	case err != nil:
		return nil, fmt.Errorf("%w%s", err, said)
	case len(out.text) == 0:
		return nil, fmt.Errorf("exited successfully but printed nothing%s", said)
	}
	return out.text, nil
}

// limitedBuffer stores output up to a limit. When the limit is exceeded, it calls the callback
// "full", if set. It does not embed bytes.Buffer, because io.Copy would then call the buffer's
// ReadFrom method and bypass the limit in Write.
type limitedBuffer struct {
	text  []byte
	limit int
	over  bool
	full  func()
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	room := b.limit - len(b.text)
	b.text = append(b.text, p[:min(room, len(p))]...)
	if len(p) > room && !b.over {
		if b.over = true; b.full != nil {
			b.full()
		}
	}
	return len(p), nil
}
