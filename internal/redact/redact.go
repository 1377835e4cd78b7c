// Package redact decides what is secret, and hides it in files, Kubernetes objects and messages
// before they are shown. No other package may have its own rule for recognizing a credential. The
// package does no I/O.
//
// A value is hidden because of its place (a Secret, an environment variable), its name (a password,
// a token), its shape (a private key, the password in a URL), or because it is in a Set of known
// secrets. docs/concepts/security.md states the guarantee for users.
package redact

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const (
	// Sensitive is the text that is shown in place of a secret.
	Sensitive = "(sensitive)"
	// Generated is shown in place of a value that changes each time a chart is
	// rendered, such as a random password.
	Generated = "(known after apply)"

	before = "(sensitive, before)"
	after  = "(sensitive, after)"
)

// A Set holds known secrets, which its methods hide wherever they appear. The methods also hide the
// secrets that they recognize, so a nil Set is useful too.
type Set map[string]bool

const (
	// shortest is the minimum length of a known secret. Hiding a shorter string would damage
	// unrelated text.
	shortest = 4
	// shortestPart is the minimum length for hiding a known secret inside a longer value.
	shortestPart = 8
)

// A hider finds the secrets in a value, and replaces each with the result of hide.
type hider struct {
	known  []string // the longest first, so that no part of a long secret is left when a short one is inside it
	hide   func(name, value string, v verdict) string
	script bool // the text is a shell script
}

func (s Set) hider(hide func(name, value string, v verdict) string) hider {
	return hider{known: s.longestFirst(), hide: hide}
}

func (s Set) longestFirst() []string {
	return slices.SortedFunc(maps.Keys(s), func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
}

func sensitive(string, string, verdict) string { return Sensitive }

// knownIn hides the known secrets that have at least the given length, also in the form that %q
// prints. It hides a shorter secret only if it is the whole text, or declared.
func (h hider) knownIn(text string, length int) string {
	for i, known := range slices.Concat(h.known, declaredForms()) {
		if i < len(h.known) && len(known) < length && text != known {
			continue
		}
		quoted := strconv.Quote(known)
		for _, form := range []string{quoted[1 : len(quoted)-1], known} {
			if strings.Contains(text, form) {
				text = strings.ReplaceAll(text, form, h.hide("", known, secret))
			}
		}
	}
	return text
}

// Text hides the secrets in a message or a log excerpt.
func (s Set) Text(text string) string {
	h := s.hider(sensitive)
	return h.knownIn(h.assignments(h.shapes(text), true), shortest)
}

// Error hides the secrets in an error's message. errors.Is and errors.As still work.
func (s Set) Error(err error) error { return Error(err, s.Text) }

// Error is like Set.Error, for a function that hides the secrets in a text.
func Error(err error, hide func(string) string) error {
	if err == nil {
		return nil
	}
	if text := hide(err.Error()); text != err.Error() {
		return redactedError{text, err}
	}
	return err
}

type redactedError struct {
	text  string
	cause error
}

func (e redactedError) Error() string { return e.text }
func (e redactedError) Unwrap() error { return e.cause }

// File hides the secrets in the content of a configuration file or script.
func (s Set) File(content string) string { return s.hider(sensitive).content(content) }

func (h hider) content(text string) string { return h.knownIn(h.file(text), shortestPart) }

// FileChange is like File for the old and the new content. A secret that changes is shown as
// "(sensitive, before)" and "(sensitive, after)", so that a diff still has its line.
func (s Set) FileChange(old, changed string) (shownOld, shownChanged string) {
	return change(s, old, changed, hider.content)
}

// ScriptChange is like FileChange for shell scripts, in which a command can follow an assignment.
func (s Set) ScriptChange(old, changed string) (shownOld, shownChanged string) {
	return change(s, old, changed, func(h hider, text string) string {
		h.script = true
		return h.content(text)
	})
}

// Object returns a copy of a Kubernetes object without its secrets.
func (s Set) Object(object map[string]any) map[string]any { return s.hider(sensitive).root(object) }

// ObjectChange is like FileChange for Kubernetes objects.
func (s Set) ObjectChange(old, changed map[string]any) (shownOld, shownChanged map[string]any) {
	return change(s, old, changed, hider.root)
}

func change[T any](s Set, old, changed T, walk func(hider, T) T) (shownOld, shownChanged T) {
	secretsOf := func(side T) (map[string][]string, T) {
		found := map[string][]string{}
		return found, walk(s.hider(func(name, value string, _ verdict) string {
			found[name] = append(found[name], value)
			return Sensitive
		}), side)
	}
	inOld, shownOld := secretsOf(old)
	inChanged, shownChanged := secretsOf(changed)
	if maps.EqualFunc(inOld, inChanged, slices.Equal) {
		return shownOld, shownChanged
	}
	mark := func(side T, other map[string][]string, marker string, all bool) T {
		return walk(s.hider(func(name, value string, _ verdict) string {
			if all || len(other[name]) > 0 && !slices.Contains(other[name], value) {
				return marker
			}
			return Sensitive
		}), side)
	}
	shownOld, shownChanged = mark(old, inChanged, before, false), mark(changed, inOld, after, false)
	if reflect.DeepEqual(shownOld, shownChanged) { // the secrets have only changed places
		return mark(old, nil, before, true), mark(changed, nil, after, true)
	}
	return shownOld, shownChanged
}

func (s Set) add(value string) {
	if value = strings.TrimSpace(value); len(value) >= shortest && !strings.Contains(value, Generated) && !strings.Contains(value, Sensitive) {
		s[value] = true
		s[base64.StdEncoding.EncodeToString([]byte(value))] = true
		if number, err := strconv.ParseFloat(value, 64); err == nil && number >= 1e6 {
			s[fmt.Sprint(number)] = true // Go and Helm print large numbers with an exponent
		}
	}
}

func (s Set) collector() hider {
	return hider{hide: func(_, value string, v verdict) string {
		if v == secret {
			s.add(value)
		}
		return Sensitive
	}}
}

// AddCredentials adds the credentials in chart values, a Kubernetes object or a file's content. It
// leaves out the values that are hidden only as a precaution, such as the user name in a Secret.
func (s Set) AddCredentials(values any) {
	s.collector().value("", "", values)
	if object, ok := values.(map[string]any); ok {
		s.collector().value("", "", secretValues(object))
	}
}

// AddSecret adds the credentials in an object and, if it is a Secret, all of its values. Use such a
// Set only for messages.
func (s Set) AddSecret(object map[string]any) {
	s.AddCredentials(object)
	for _, value := range secretValues(object) {
		s.add(scalar(value))
	}
}
