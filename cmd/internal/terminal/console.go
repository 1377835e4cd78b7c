// Package terminal gives the commands their streams, the pager and password prompts.
package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"
)

// Console holds a command's standard streams, environment and clock.
type Console struct {
	In       io.Reader
	Out, Err io.Writer
	// Whether each stream is a terminal.
	InTerminal, OutTerminal, ErrTerminal bool
	Size                                 func() (width, height int, err error) // returns the size of the terminal on standard output
	// Password prompts on the terminal without echo. It is nil if there is no terminal.
	Password func(prompt string) (string, error)
	Environ  []string // KEY=VALUE
	Now      func() time.Time
	After    func(time.Duration) <-chan time.Time
	Handled  func() // called after a signal is handled; may be nil
}

// System returns the console of this process.
func System() Console {
	is := func(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }
	c := Console{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr,
		InTerminal: is(os.Stdin), OutTerminal: is(os.Stdout), ErrTerminal: is(os.Stderr),
		Size:    func() (width, height int, err error) { return term.GetSize(int(os.Stdout.Fd())) },
		Environ: os.Environ(),
		Now:     time.Now,
		After:   time.After,
	}
	if c.InTerminal && c.ErrTerminal {
		c.Password = readPassword
	}
	return c
}

// defaultWidth is used if the terminal width is unknown.
const defaultWidth = 80

// Dimensions returns the terminal size, or a default.
func (c Console) Dimensions() (width, height int) {
	if c.OutTerminal {
		if width, height, err := c.Size(); err == nil && width > 0 && height > 0 {
			return width, height
		}
	}
	return defaultWidth, 24
}

// Getenv returns the value of an environment variable, or "".
func (c Console) Getenv(key string) string {
	for i := len(c.Environ) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(c.Environ[i], key+"="); ok {
			return value
		}
	}
	return ""
}

// Color reports whether to use color on a stream. The stream must be a terminal that
// supports color, and neither -no-color nor NO_COLOR (https://no-color.org) may be set.
func (c Console) Color(terminal, noColor bool) bool {
	return terminal && !noColor && c.Getenv("NO_COLOR") == "" && c.Getenv("TERM") != "dumb"
}

// Status shows a temporary status line on a terminal. The returned function erases the
// line.
func (c Console) Status(text string) (done func()) {
	if !c.ErrTerminal || !c.OutTerminal || c.Getenv("TERM") == "dumb" {
		return func() {}
	}
	fmt.Fprint(c.Err, text)
	return func() { fmt.Fprint(c.Err, "\r\x1b[K") }
}
