package model

import (
	"strings"

	"github.com/kinstall/kinstall/templates"
)

// ShellWord quotes a word for a command in a hint.
func ShellWord(s string) string {
	word, err := templates.ShellWord(s)
	if err != nil { // the word contains a line break
		return "NAME"
	}
	return word
}

// Enumerate joins names as "a", "a and b", or "a, b and c".
func Enumerate(names []string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
