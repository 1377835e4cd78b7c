package redact

import (
	"strings"
	"sync"
)

// declared holds the values that the user has marked as secret. It belongs to the process, because
// such a value can end up in any text, and one caller without it would show it. It only grows.
var declared struct {
	sync.RWMutex
	forms []string // in the order of hider.known
}

// escapings are the ways in which kinstall writes a value into pods, units and scripts.
var escapings = []*strings.Replacer{
	strings.NewReplacer(),
	strings.NewReplacer("$", "$$"),
	strings.NewReplacer("$", "$$", "%", "%%"),
	strings.NewReplacer("'", `'\''`),
	strings.NewReplacer("'", "''"),
	strings.NewReplacer(`\`, `\\`, `"`, `\"`, "&", `\u0026`, "<", `\u003c`, ">", `\u003e`), // JSON
	strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", "$", `\$`),
}

// Declare makes every Set hide a value from now on, wherever it appears. A value with fewer than
// four characters is not hidden.
func Declare(value string) {
	forms := Set{}
	for _, escaping := range escapings {
		forms.add(escaping.Replace(value))
		for line := range strings.Lines(value) { // YAML indents the lines
			if len(strings.TrimSpace(line)) >= shortestPart {
				forms.add(escaping.Replace(line))
			}
		}
	}
	declared.Lock()
	defer declared.Unlock()
	for _, form := range declared.forms {
		forms[form] = true
	}
	declared.forms = forms.longestFirst()
}

func declaredForms() []string {
	declared.RLock()
	defer declared.RUnlock()
	return declared.forms
}

// Declared hides only the values that were passed to Declare.
func Declared(text string) string { return Set(nil).hider(sensitive).knownIn(text, shortest) }
