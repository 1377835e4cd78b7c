// Package shell quotes values for the POSIX shell (IEEE Std 1003.1, Shell Command Language, section
// 2.2.2).
//
// Every value in a script must pass through Quote; no other code may build shell text from data.
// Secrets don't belong in scripts at all. Send them on a command's standard input.
package shell

import (
	"slices"
	"strings"
)

// Quote returns s as exactly one shell word, which sh reads back unchanged and unexpanded. The
// result is always single-quoted, so a tilde, an equals sign or a keyword has no special meaning.
//
// Quote drops NUL bytes, as sh would, because a shell word can't contain them. Callers that accept
// external paths or names must reject NUL first.
func Quote(s string) string {
	var b strings.Builder
	b.Grow(len(s) + len("''"))
	WriteQuoted(&b, s)
	return b.String()
}

// WriteQuoted writes Quote(s) to b.
func WriteQuoted(b *strings.Builder, s string) {
	if strings.IndexByte(s, 0) >= 0 {
		s = strings.ReplaceAll(s, "\x00", "")
	}
	b.WriteByte('\'')
	for {
		before, after, quote := strings.Cut(s, "'")
		b.WriteString(before)
		if !quote {
			break
		}
		b.WriteString(`'\''`)
		s = after
	}
	b.WriteByte('\'')
}

// Join quotes each word and joins them with spaces into one simple command.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = Quote(w)
	}
	return strings.Join(quoted, " ")
}

// Set returns a line that assigns values to variables, which are the parameters of an embedded
// script. The arguments are pairs of a name and a value.
func Set(pairs ...string) string {
	var words []string
	for pair := range slices.Chunk(pairs, 2) {
		words = append(words, pair[0]+"="+Quote(pair[1]))
	}
	return strings.Join(words, " ") + "\n"
}
