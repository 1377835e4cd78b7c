package redact

import (
	"regexp"
	"strings"
)

var marker = regexp.MustCompile(`\(sensitive(?:, (?:before|after))?\)`)

// Previous hides the former value of a declared secret, which only a host or the cluster still has.
// It takes two redacted texts. If a new line has a secret, and an old line differs from it only in that
// place, the old line has the secret's former value.
func Previous(old, changed string) string {
	if len(declaredForms()) == 0 || !marker.MatchString(changed) {
		return old
	}
	surplus := map[string]int{} // how many more of each line the new text has
	for line := range strings.Lines(changed) {
		surplus[line]++
	}
	for line := range strings.Lines(old) {
		surplus[line]--
	}
	var successors [][]string // the parts before and after the secrets
	for line := range strings.Lines(changed) {
		if parts := marker.Split(line, -1); len(parts) > 1 && surplus[line] > 0 {
			successors = append(successors, []string{parts[0], parts[len(parts)-1]})
		}
	}
	var shown strings.Builder
	depth := -1 // the indentation of a hidden value that may continue on the next lines
	for line := range strings.Lines(old) {
		indentation := len(line) - len(strings.TrimLeft(line, " "))
		if depth >= 0 && (indentation > depth || line == "\n") {
			continue
		}
		depth = -1
		for _, s := range successors {
			rest, begins := strings.CutPrefix(line, s[0])
			if value, ends := strings.CutSuffix(rest, s[1]); begins && ends && surplus[line] < 0 && !marker.MatchString(value) {
				if line = s[0] + before + s[1]; s[1] == "\n" {
					depth = len(s[0]) - len(strings.TrimLeft(s[0], " "))
				}
				break
			}
		}
		shown.WriteString(line)
	}
	return shown.String()
}
