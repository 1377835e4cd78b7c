package main

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// A console holds a command's standard streams, environment and clock.
type console struct {
	in       io.Reader
	out, err io.Writer
	// Whether each stream is a terminal.
	inTerminal, outTerminal, errTerminal bool
	size                                 func() (width, height int, err error) // returns the size of the terminal on standard output
	// The password function prompts on the terminal without echo. It is nil if there is no
	// terminal.
	password func(prompt string) (string, error)
	environ  []string // KEY=VALUE
	now      func() time.Time
	after    func(time.Duration) <-chan time.Time
	handled  func() // called after a signal is handled; may be nil
}

// defaultWidth is used if the terminal width is unknown.
const defaultWidth = 80

// dimensions returns the terminal size, or a default.
func (c console) dimensions() (width, height int) {
	if c.outTerminal {
		if width, height, err := c.size(); err == nil && width > 0 && height > 0 {
			return width, height
		}
	}
	return defaultWidth, 24
}

func (c console) getenv(key string) string {
	for i := len(c.environ) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(c.environ[i], key+"="); ok {
			return value
		}
	}
	return ""
}

// The color method reports whether to use color on a stream. The stream must be a terminal that
// supports color, and neither -no-color nor NO_COLOR (https://no-color.org) may be set.
func (c console) color(terminal, noColor bool) bool {
	return terminal && !noColor && c.getenv("NO_COLOR") == "" && c.getenv("TERM") != "dumb"
}

// The status method shows a temporary status line on a terminal. The returned function erases the
// line.
func (c console) status(text string) (done func()) {
	if !c.errTerminal || !c.outTerminal || c.getenv("TERM") == "dumb" {
		return func() {}
	}
	fmt.Fprint(c.err, text)
	return func() { fmt.Fprint(c.err, "\r\x1b[K") }
}
