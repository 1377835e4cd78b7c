// Package clean escapes text from hosts, files and servers, so that it can't control the terminal
// that displays it.
package clean

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Text escapes control characters, invalid UTF-8, and invisible or direction-changing characters.
// It keeps tabs.
func Text(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case r == '\t' || strconv.IsPrint(r):
			b.WriteRune(r)
		default:
			quoted := strconv.QuoteRune(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
		i += size
	}
	return b.String()
}

// Lines applies Text to each line, and keeps the line breaks.
func Lines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		lines[i] = Text(lines[i])
	}
	return strings.Join(lines, "\n")
}
