// Package redact removes secrets from Kubernetes objects and error messages before they are shown.
// It does no I/O.
package redact

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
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

func isSecret(object map[string]any) bool {
	return object["kind"] == "Secret" && object["apiVersion"] == "v1"
}

// Secret returns a copy of a Kubernetes Secret with its values hidden. It returns any
// other object unchanged.
func Secret(object map[string]any) map[string]any { return hide(object, nil, "") }

// SecretChange hides the values in the old and the new version of a Secret. A changed value is
// shown as "(sensitive, before)" and "(sensitive, after)", so that a diff still shows which keys
// change. Other objects are returned unchanged.
func SecretChange(old, changed map[string]any) (shownOld, shownChanged map[string]any) {
	return hide(old, changed, before), hide(changed, old, after)
}

// hide redacts a Secret's values. It also redacts the annotations, because kubectl and other tools
// store a copy of the whole object there.
func hide(secret, other map[string]any, differs string) map[string]any {
	if !isSecret(secret) {
		return secret
	}
	hideField := func(parent, otherParent map[string]any, field string) {
		if parent[field] == nil {
			return
		}
		values, ok := parent[field].(map[string]any)
		if !ok {
			parent[field] = Sensitive
			return
		}
		otherValues, _ := otherParent[field].(map[string]any)
		hidden := map[string]any{}
		for key, value := range values {
			otherValue, both := otherValues[key]
			switch {
			case value == Generated, strings.HasPrefix(key, "helm.sh/"), strings.HasPrefix(key, "meta.helm.sh/"):
				hidden[key] = value
			case both && fmt.Sprint(otherValue) != fmt.Sprint(value):
				hidden[key] = differs
			default:
				hidden[key] = Sensitive
			}
		}
		parent[field] = hidden
	}
	shown := maps.Clone(secret)
	hideField(shown, other, "data")
	hideField(shown, other, "stringData")
	if metadata, ok := shown["metadata"].(map[string]any); ok {
		otherMetadata, _ := other["metadata"].(map[string]any)
		metadata = maps.Clone(metadata)
		hideField(metadata, otherMetadata, "annotations")
		shown["metadata"] = metadata
	}
	return shown
}

// A Set holds strings that must not be shown.
type Set map[string]bool

const (
	// The constant "shortest" is the minimum length of a string to hide. Hiding a shorter string
	// would damage unrelated text.
	shortest = 4
	// shortestPart is the minimum length for hiding a string inside a longer field, as in
	// "postgres://user:PASSWORD@db".
	shortestPart = 8
)

var credentialName = regexp.MustCompile(`(?i)(password|passwd|passphrase|token|secret|credentials?|cookie|(api|access|secret|private|encryption|license)[_-]?key)$`)

func (s Set) add(value any) {
	switch value := value.(type) {
	case string:
		if value = strings.TrimSpace(value); len(value) >= shortest && value != Generated {
			s[value] = true
			s[base64.StdEncoding.EncodeToString([]byte(value))] = true
		}
	case int64:
		s.add(strconv.FormatInt(value, 10))
	case float64:
		s.add(strconv.FormatFloat(value, 'f', -1, 64))
		s.add(fmt.Sprint(value))
	}
}

// AddCredentials adds the chart values whose names suggest a credential.
func (s Set) AddCredentials(values any) {
	switch values := values.(type) {
	case []any:
		for _, value := range values {
			s.AddCredentials(value)
		}
	case map[string]any:
		for key, value := range values {
			if name, ok := values["name"].(string); ok && key == "value" { // for an environment variable {name: …, value: …}, test the variable's name
				key = name
			}
			if credentialName.MatchString(key) && !strings.Contains(strings.ToLower(key), "existing") {
				s.add(value)
			}
			s.AddCredentials(value)
		}
	}
}

// secretValues returns the decoded values of a Secret, and nothing for any other object.
func secretValues(object map[string]any) map[string]any {
	values := map[string]any{}
	if !isSecret(object) {
		return values
	}
	encoded, _ := object["data"].(map[string]any)
	for key, value := range encoded {
		values[key] = value
		if decoded, err := base64.StdEncoding.DecodeString(fmt.Sprint(value)); err == nil {
			values[key] = string(decoded)
		}
	}
	plain, _ := object["stringData"].(map[string]any)
	maps.Copy(values, plain)
	return values
}

// AddSecretCredentials adds the values of a Secret whose keys suggest a credential.
func (s Set) AddSecretCredentials(object map[string]any) { s.AddCredentials(secretValues(object)) }

// AddSecret adds all values of a Secret.
func (s Set) AddSecret(object map[string]any) {
	for _, value := range secretValues(object) {
		s.add(value)
	}
}

// longestFirst returns the set's strings, sorted by decreasing length. They must be replaced in
// this order: replacing a short secret inside a longer secret would leave the rest of the longer
// secret visible.
func (s Set) longestFirst() []string {
	return slices.SortedFunc(maps.Keys(s), func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
}

// Text replaces each of the set's strings in a message with "(sensitive)". It also finds a string
// in its escaped form, as %q prints it.
func (s Set) Text(text string) string {
	for _, secret := range s.longestFirst() {
		quoted := strconv.Quote(secret)
		text = strings.NewReplacer(quoted[1:len(quoted)-1], Sensitive, secret, Sensitive).Replace(text)
	}
	return text
}

// Error hides the set's strings in an error's message. errors.Is and errors.As still work.
func (s Set) Error(err error) error {
	if err == nil {
		return nil
	}
	return redactedError{s.Text(err.Error()), err}
}

type redactedError struct {
	text  string
	cause error
}

func (e redactedError) Error() string { return e.text }
func (e redactedError) Unwrap() error { return e.cause }

// Object returns a copy of an object in which the set's strings are hidden.
func (s Set) Object(object map[string]any) map[string]any {
	if len(s) == 0 {
		return object
	}
	parts := slices.DeleteFunc(s.longestFirst(), func(secret string) bool { return len(secret) < shortestPart })
	var hideIn func(any) any
	hideIn = func(value any) any {
		switch value := value.(type) {
		case map[string]any:
			shown := make(map[string]any, len(value))
			for key, field := range value {
				shown[key] = hideIn(field)
			}
			return shown
		case []any:
			shown := make([]any, len(value))
			for i, element := range value {
				shown[i] = hideIn(element)
			}
			return shown
		case string:
			if s[value] {
				return Sensitive
			}
			for _, secret := range parts {
				value = strings.ReplaceAll(value, secret, Sensitive)
			}
			return value
		}
		return value
	}
	shown, _ := hideIn(object).(map[string]any)
	return shown
}
