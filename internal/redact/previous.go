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
	var successors []*regexp.Regexp // with a group for each secret
	for line := range strings.Lines(changed) {
		if parts := marker.Split(strings.ToValidUTF8(line, "\uFFFD"), -1); len(parts) > 1 && surplus[line] > 0 {
			for i := range parts {
				parts[i] = regexp.QuoteMeta(parts[i])
			}
			successors = append(successors, regexp.MustCompile("^"+strings.Join(parts, "(.*)")+"$"))
		}
	}
	var shown strings.Builder
	depth := -1 // the indentation of a hidden value that may continue on the next lines
	for line := range strings.Lines(old) {
		indentation := len(line) - len(strings.TrimLeft(line, " "))
		if depth >= 0 && (indentation > depth || line == "\n") {
			continue
		}
		if depth = -1; surplus[line] < 0 {
			if hidden := hideGroups(line, successors); hidden != line {
				if line = hidden; strings.HasSuffix(line, before+"\n") {
					depth = indentation
				}
			}
		}
		shown.WriteString(line)
	}
	return shown.String()
}

// hideGroups hides the groups of each pattern that matches a line.
func hideGroups(line string, patterns []*regexp.Regexp) string {
	for _, pattern := range patterns {
		at := pattern.FindStringSubmatchIndex(line)
		for i := len(at) - 2; i > 0; i -= 2 {
			if value := line[at[i]:at[i+1]]; marker.FindString(value) != value {
				line = line[:at[i]] + before + line[at[i+1]:]
			}
		}
	}
	return line
}
