package components

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// workshop holds the directories for one build: a temporary work directory and the output
// directory.
type workshop struct {
	dir   string
	files string
	log   io.Writer // receives the output of commands
}

// The lay method creates the work directory and the parent directories of the output files.
func (w *workshop) lay(files []File) error {
	if err := os.MkdirAll(w.dir, 0o755); err != nil {
		return err
	}
	for _, f := range files {
		for _, name := range []string{f.Path, f.Checksum} {
			if err := os.MkdirAll(filepath.Dir(w.file(name)), 0o755); err != nil {
				return err
			}
		}
	}
	return nil
}

// The file method returns the output path of a file, given its path in the mirror.
func (w *workshop) file(path string) string {
	return filepath.Join(w.files, filepath.FromSlash(path))
}

// mkdir creates a subdirectory of the work directory.
func (w *workshop) mkdir(name string) (string, error) {
	dir := filepath.Join(w.dir, name)
	return dir, os.MkdirAll(dir, 0o755)
}

// errorLines is the number of output lines in a failed command's error. The log has the full
// output.
const errorLines = 30

// killDelay is the time that a canceled command has to exit before it is killed.
const killDelay = 10 * time.Second

// command is one program to run.
type command struct {
	dir  string
	env  []string // added to the environment
	argv []string
}

// The run method executes a command and returns its standard output. Standard output and standard
// error are also written to the log. When ctx is canceled, the command's process group receives
// SIGTERM.
func (w *workshop) run(ctx context.Context, c command) ([]byte, error) {
	fmt.Fprintf(w.log, "+ %s\n", strings.Join(c.argv, " "))
	var stdout, both bytes.Buffer
	cmd := exec.CommandContext(ctx, c.argv[0], c.argv[1:]...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), c.env...)
	// Standard output and standard error are copied concurrently, so the shared writer needs a
	// lock.
	shared := &lockedWriter{w: io.MultiWriter(w.log, &both)}
	cmd.Stdout = io.MultiWriter(&stdout, shared)
	cmd.Stderr = shared
	// Signal the whole process group, because go and apt-get start child processes.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killDelay
	if err := cmd.Run(); err != nil {
		name := strings.Join(c.argv[:min(2, len(c.argv))], " ")
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%s: %w", name, ctx.Err())
		}
		if tail := lastLines(both.String(), errorLines); tail != "" {
			return nil, fmt.Errorf("%s: %w:\n%s", name, err, tail)
		}
		if errors.Is(err, exec.ErrNotFound) {
			return nil, err
		}
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return stdout.Bytes(), nil
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// lockedWriter lets several goroutines write to one writer.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
