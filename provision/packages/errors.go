// Package packages has the scripts of each package manager, and explains their errors.
package packages

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/provision/ssh"
)

// packageError replaces the package manager's long output with a one-line cause and a hint.
type packageError struct {
	text, hint string
	sources    bool // the package sources may be the cause
}

func (e *packageError) Error() string { return e.text }

// Hint tells the user what to do.
func (e *packageError) Hint() string { return e.hint }

// Markers that divide the output of APTScript and DNFScript into sections:
//   - packageMark precedes the name of a package that failed, and its error output.
//   - listsMark precedes the output from updating the package lists.
//   - sourcesMark precedes the configured package sources.
const (
	packageMark = "kinstall: package "
	listsMark   = "kinstall: lists"
	sourcesMark = "kinstall: sources"
)

// cause is a known package manager failure. In its text and hint, "$1" and "$2" are
// replaced by the groups that the pattern captures.
type cause struct {
	pattern    *regexp.Regexp
	text, hint string
	sources    bool // an unreadable source may be the cause
}

// Explain uses the script's output to explain why a package was not installed. It returns nil if
// the package was installed.
func Explain(name, label string, exit *ssh.ExitError) error {
	all, rest, complete := strings.Cut(string(exit.Stderr), listsMark+"\n")
	if !complete {
		return exit
	}
	lists, sources, _ := strings.Cut(rest, sourcesMark+"\n")
	_, said, failed := strings.Cut(all, packageMark+name+"\n")
	if !failed {
		return nil
	}
	said, _, _ = strings.Cut(said, packageMark)
	var causes []cause
	for _, m := range All() {
		own, _ := m.failures()
		causes = append(causes, own...)
	}
	for _, cause := range causes {
		found := cause.pattern.FindStringSubmatch(said)
		if found == nil {
			continue
		}
		e := &packageError{text: cause.text, hint: cause.hint, sources: cause.sources}
		for i, group := range found[1:] {
			placeholder, words := fmt.Sprintf("$%d", i+1), strings.Join(strings.Fields(group), " ")
			e.text, e.hint = strings.ReplaceAll(e.text, placeholder, words), strings.ReplaceAll(e.hint, placeholder, words)
		}
		e.text = strings.TrimSuffix(e.text, ": ") // the group may be empty
		if dead := unreadableSources(lists, sources); cause.sources && dead != "" {
			e.hint = dead
		}
		return e
	}
	return &ssh.ExitError{Host: exit.Host, Command: label, ExitCode: exit.ExitCode, Stderr: []byte(said)}
}

// unreadableSources returns a hint that names each package source that could not be read, and the
// file that configures it. It returns "" if all sources were read. The first argument is the output
// from updating the package lists. The second has one "FILE:ENTRY" line for each configured source;
// for dnf, ENTRY is "[NAME]".
func unreadableSources(lists, sources string) string {
	var dead []string
	var matches [][]string
	for _, m := range All() {
		_, unreadable := m.failures()
		matches = append(matches, unreadable.FindAllStringSubmatch(lists, -1)...)
	}
	for _, found := range matches {
		source, file := strings.TrimSuffix(found[1], "/"), "the package manager's sources"
		for line := range strings.Lines(sources) {
			path, entry, _ := strings.Cut(line, ":")
			for _, word := range strings.Fields(entry) {
				if strings.TrimSuffix(word, "/") == source || word == "["+source+"]" {
					file = path
				}
			}
		}
		if text := fmt.Sprintf("%s in %s (%s)", source, file, strings.TrimSpace(found[2])); !slices.Contains(dead, text) {
			dead = append(dead, text)
		}
	}
	if len(dead) == 0 {
		return ""
	}
	return "these sources can't be read: " + strings.Join(dead, "; ") + ". Fix them, or remove the files if they are not needed, and apply again"
}

// BlameBundle changes the hint of an error that was caused by the package sources, so that it tells
// the user to rebuild the bundle. Call it if an air-gapped bundle was the only package source.
func BlameBundle(err error) {
	if e, ok := errors.AsType[*packageError](err); ok && e.sources {
		e.hint = "the bundle is the only source of packages: rebuild it for this inventory, with -packages-from a machine that is as up to date as the host"
	}
}
