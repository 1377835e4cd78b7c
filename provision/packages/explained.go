// Package packages has what apt and dnf differ in: the scripts that install, and what their
// errors mean.
package packages

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/provision/ssh"
)

// packageError says in a line why a package can't be installed, and in another one what
// to do about it, in place of the manager's twenty.
type packageError struct {
	text, hint string
	sources    bool // what they have, or lack, may be why
}

func (e *packageError) Error() string { return e.text }

// Hint is advice for the user.
func (e *packageError) Hint() string { return e.hint }

// What APTScript and DNFScript write before the words about a package, with its name, before
// those about the lists, and before the lines that name sources.
const (
	packageMark = "kinstall: package "
	listsMark   = "kinstall: lists"
	sourcesMark = "kinstall: sources"
)

// cause is a known reason for a package manager to fail. "$1" stands for what the
// pattern's first group matched.
type cause struct {
	pattern    *regexp.Regexp
	text, hint string
	sources    bool // one that can't be read may be why
}

// Explain finds out from what the script wrote why a package is not installed;
// nil if it is.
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
	for _, cause := range slices.Concat(aptCauses, dnfCauses) {
		found := cause.pattern.FindStringSubmatch(said)
		if found == nil {
			continue
		}
		e := &packageError{text: cause.text, hint: cause.hint, sources: cause.sources}
		for i, group := range found[1:] {
			placeholder, words := fmt.Sprintf("$%d", i+1), strings.Join(strings.Fields(group), " ")
			e.text, e.hint = strings.ReplaceAll(e.text, placeholder, words), strings.ReplaceAll(e.hint, placeholder, words)
		}
		e.text = strings.TrimSuffix(e.text, ": ") // where nothing more is said
		if dead := deadSources(lists, sources); cause.sources && dead != "" {
			e.hint = dead
		}
		return e
	}
	return &ssh.ExitError{Host: exit.Host, Command: label, ExitCode: exit.ExitCode, Stderr: []byte(said)}
}

// deadSources names the sources that could not be read, each with its file; "" for none.
// A line of sources is "FILE:ENTRY"; an entry of dnf's is "[NAME]".
func deadSources(lists, sources string) string {
	var dead []string
	for _, found := range append(deadSource.FindAllStringSubmatch(lists, -1), deadRepository.FindAllStringSubmatch(lists, -1)...) {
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
	return "these sources can't be read: " + strings.Join(dead, "; ") + ". Mend them, or remove the files if nobody needs them, and apply again"
}

// BlameBundle corrects the hint of an error that is due to the sources, where a bundle was the only one.
func BlameBundle(err error) {
	if e, ok := errors.AsType[*packageError](err); ok && e.sources {
		e.hint = "the bundle is the only source of packages: make it again for this inventory, with -packages-from a machine that is as up to date as the host"
	}
}
