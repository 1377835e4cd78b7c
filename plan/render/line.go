package render

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/mitchellh/go-wordwrap"

	"github.com/kinstall/kinstall/plan/clean"
)

// style is an ANSI "select graphic rendition" parameter list (ECMA-48), "" for none.
type style string

const (
	plain   style = ""
	bold    style = "1"
	dim     style = "2"
	red     style = "31"
	green   style = "32"
	yellow  style = "33"
	magenta style = "35"
	cyan    style = "36"
)

// span is a piece of a line in one style.
type span struct {
	style style
	text  string
}

// line writes one line, without trailing blanks.
func (t *text) line(spans ...span) {
	for len(spans) > 0 {
		last := &spans[len(spans)-1]
		last.text = strings.TrimRight(last.text, " \t")
		if last.text != "" {
			break
		}
		spans = spans[:len(spans)-1]
	}
	for _, s := range spans {
		if !t.options.Color || s.style == plain || strings.TrimSpace(s.text) == "" {
			t.out.WriteString(s.text)
			continue
		}
		fmt.Fprintf(&t.out, "\x1b[%sm%s\x1b[0m", s.style, s.text)
	}
	t.out.WriteByte('\n')
}

// Clean escapes control characters, so that text from a host can't control the terminal. All text
// must be passed to Clean before it is displayed.
func Clean(s string) string { return clean.Text(s) }

// Wrap breaks s into lines of at most width columns, for use by other packages.
func Wrap(s string, width int) []string { return wrap(s, width) }

// wrap breaks s at spaces into lines of at most width columns. A longer word gets its own line. A
// width below 20 means no limit.
func wrap(s string, width int) []string {
	if width < 20 || columns(s) <= width {
		return []string{s}
	}
	return strings.Split(wordwrap.WrapString(strings.Join(strings.Fields(s), " "), uint(width)), "\n")
}

// The method hanging prints s as a wrapped paragraph. The parameter first is the prefix of the
// first line, and rest is the prefix of the following lines.
func (t *text) hanging(style style, first, rest, s string) {
	for _, part := range wrap(Clean(s), t.options.Width-columns(rest)) {
		t.line(span{style, first + part})
		first = rest
	}
}

// columns returns the terminal width of s, assuming one column per character.
func columns(s string) int { return utf8.RuneCountInString(s) }

func spaces(n int) string { return strings.Repeat(" ", max(n, 0)) }
