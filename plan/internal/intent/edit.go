// Package intent says what a plan means: which settings were edited, which of them change whom the
// cluster trusts, and a summary in a few sentences.
package intent

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Edit is a changed setting of the inventory, without secrets.
type Edit struct {
	Setting string `json:"setting"` // such as `host "db".labels.zone`
	// Before is the old value as JSON, or a remark in parentheses. It is absent if the setting was unset.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"` // the new value, in the same form
	// File is set if the content of this file changes. Before and After are then absent.
	File string `json:"file,omitempty"`
	// Text is the script, file or objects, if no step shows its diff.
	Text *resource.Text `json:"text,omitempty"`
	// When says when the setting takes effect. It is absent for the settings that steps apply.
	When string `json:"when,omitempty"`

	block, routine, local bool // routine: an addition or removal of a default; local: the values are paths
}

// Side is one of two inventories.
type Side struct {
	Settings map[string]inventory.Setting
	// Files has the files of the settings that could be read, by absolute path.
	Files map[string]File
}

// File is a local file that a setting names.
type File struct{ Name, Digest, Content string }

func (f File) isScript() bool {
	return f.Content == "" || strings.HasPrefix(f.Content, "#!") || strings.HasSuffix(f.Name, ".sh") || strings.HasSuffix(f.Name, ".py")
}

var (
	hostPrefix = regexp.MustCompile(`^host "([^"]*)"\.?`)
	label      = regexp.MustCompile(` "(?:[^"\\]|\\.)*"`)
	override   = regexp.MustCompile(`^(ssh|kubelet|runtime)\.`)
)

// splitHost returns the host of a setting, or "", and the rest of its path.
func splitHost(setting string) (host, rest string) {
	if m := hostPrefix.FindStringSubmatch(setting); m != nil {
		return m[1], setting[len(m[0]):]
	}
	return "", setting
}

// ruleOf returns a setting's path in the schema, as in inventory.ChangeRules.
func ruleOf(setting string) string {
	if _, rest := splitHost(setting); override.MatchString(rest) {
		setting = rest
	}
	return label.ReplaceAllString(setting, "")
}

// effective returns a setting. A host inherits the top-level blocks.
func (s Side) effective(path string) inventory.Setting {
	found, own := s.Settings[path]
	if host, rest := splitHost(path); !own && override.MatchString(rest) && s.Settings[inventory.HostBlock(host)].Block {
		return s.Settings[rest]
	}
	return found
}

// Compare returns the settings that differ, sorted by path.
func Compare(old, next Side) []Edit {
	var edits []Edit
	for _, path := range pathsOf(old.Settings, next.Settings) {
		a, b := old.effective(path), next.effective(path)
		if renamed(a, b, old.filesOf(a), next.filesOf(b)) && ruleOf(path) != "pki.signer.command" {
			continue
		}
		if ruleOf(path) == "host.pool" && (a.Value == nil && !old.hasBatch(b.Value) || b.Value == nil && !next.hasBatch(a.Value)) {
			continue // a host's pool is a setting only while the pool has a batch size, whose edit is listed
		}
		if !reflect.DeepEqual(a.Value, b.Value) || a.SSHConfig != b.SSHConfig {
			edits = append(edits, editOf(path, a, b))
		}
		edits = append(edits, fileEdits(path, old.filesOf(a), next.filesOf(b), reflect.DeepEqual(a.Value, b.Value))...)
	}
	return edits
}

func (s Side) hasBatch(pool any) bool { return s.Settings["pool "+encode(pool)+".batch"].Value != nil }

// renamed reports whether a setting names only files, whose content stays the same.
func renamed(a, b inventory.Setting, old, next []File) bool {
	return len(old) > 0 && len(old) == len(a.Files) && len(next) == len(b.Files) && !strings.Contains(encode([]any{a.Value, b.Value}), "://") &&
		slices.EqualFunc(old, next, func(x, y File) bool { return x.Digest == y.Digest })
}

func pathsOf[V any](a, b map[string]V) []string {
	paths := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(paths)
	return slices.Compact(paths)
}

func editOf(path string, a, b inventory.Setting) Edit {
	e := Edit{Setting: redact.Declared(path), Before: show(path, a), After: show(path, b), block: a.Block || b.Block, local: len(a.Files)+len(b.Files) > 0}
	e.routine = a.Value == nil && (b.Default || b.SSHConfig) || b.Value == nil && (a.Default || a.SSHConfig)
	if a.Script || b.Script {
		e.Text = new(resource.Text{Name: "script", Before: scriptOf(a), After: scriptOf(b)}.Redacted())
	}
	return e
}

func scriptOf(s inventory.Setting) string {
	if script, ok := s.Value.(string); ok {
		return script + "\n"
	}
	return ""
}

func (s Side) filesOf(setting inventory.Setting) (files []File) {
	for _, path := range setting.Files {
		if f, ok := s.Files[path]; ok {
			files = append(files, f)
		}
	}
	return files
}

// fileEdits compares the files of one setting. Add-ons are compared by their objects instead.
func fileEdits(path string, old, next []File, sameValue bool) (edits []Edit) {
	rule := ruleOf(path)
	public := matches(rule, workstationFiles)
	for _, f := range old {
		if public && sameValue && !slices.ContainsFunc(next, func(n File) bool { return n.Name == f.Name }) {
			next = append(next, File{Name: f.Name}) // deleted
		}
	}
	for _, f := range next {
		var before File
		if i := slices.IndexFunc(old, func(o File) bool { return o.Name == f.Name || public && len(old)+len(next) == 2 }); i >= 0 {
			before = old[i]
		}
		if before.Digest == f.Digest || matches(rule, "addon") || !public && before.Digest == "" {
			continue
		}
		e := Edit{Setting: redact.Declared(path), File: redact.Declared(f.Name)}
		if public && before.Content != f.Content && (rule != "pki.signer.command" || before.isScript() && f.isScript()) { // its other files may be secrets
			e.Text = new(resource.Text{Name: "content", Before: before.Content, After: f.Content}.Redacted())
		}
		edits = append(edits, e)
	}
	return edits
}

// The remarks that replace a value.
const (
	isScript  = "(a script)"
	sshConfig = " (or as in the SSH configuration)"
)

var freeForm = regexp.MustCompile(`^[a-z_]+\.(args|settings|env)\.`)

// show formats a value without its secrets.
func show(path string, s inventory.Setting) string {
	rule := ruleOf(path)
	_, isBool := s.Value.(bool)
	switch {
	case s.Value == nil:
		return ""
	case s.Block && s.Value == "":
		return inventory.Present
	case s.Script:
		return isScript
	case matches(rule, "addon.values runtime.registry.username") && !isBool:
		return redact.Sensitive
	}
	parent, name := "inventory", "setting" // the names of the schema are no sign of a secret
	if freeForm.MatchString(rule) {
		names := strings.Split(rule, ".")
		if parent, name = names[len(names)-2], names[len(names)-1]; names[1] == "env" {
			parent = "env"
		}
	}
	hidden, _ := redact.Set(nil).Object(map[string]any{parent: map[string]any{name: s.Value}})[parent].(map[string]any)
	if hidden[name] == redact.Sensitive {
		return redact.Sensitive
	}
	text := redact.Declared(encode(hidden[name]))
	if strings.HasSuffix(rule, ".roles") {
		text = strings.ReplaceAll(text, inventory.RoleMaster, "control-plane")
	}
	if s.SSHConfig {
		text += sshConfig
	}
	return text
}

func encode(value any) string {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // it was decoded from JSON
	return strings.TrimSpace(b.String())
}

// SinceApply is like Compare, but knows only the fingerprints of the last apply. They lack the
// workstation's settings, and the old values of long or secret settings.
func SinceApply(d *apply.Delta) []Edit {
	applied, planned, inv := d.AppliedSettings(), d.Plan.Fingerprints, d.Plan.Inventory
	if applied == nil || planned == nil || maps.Equal(applied, planned) {
		return nil
	}
	next := Side{Settings: inventory.Settings(inv, func(path string) string { return strings.TrimPrefix(path, inv.Dir+"/") })}
	var edits []Edit
	for _, path := range pathsOf(applied, planned) {
		was, is := applied[path], planned[path]
		// Earlier versions of kinstall recorded no digests of secrets.
		if was == is || was == inventory.Present && is != "" || matches(ruleOf(path), "addon.objects addon.secrets addon.values") {
			continue
		}
		if host, _ := splitHost(path); host != "" && applied[inventory.HostBlock(host)] != planned[inventory.HostBlock(host)] && !isNew(d, host) {
			continue // only the steps tell whether a host is added or removed
		}
		e := editOf(path, inventory.Setting{}, next.effective(path))
		e.Text = nil // a step shows the script
		var old inventory.Setting
		decoder := json.NewDecoder(strings.NewReader(was))
		if decoder.UseNumber(); decoder.Decode(&old.Value) == nil {
			e.Before, e.routine = show(path, old), false
		} else if was != "" {
			e.Before, e.routine = inventory.Present, false
		}
		if e.block = e.block || was == inventory.Present; e.local && was != "" {
			e = Edit{Setting: e.Setting, File: strings.Trim(e.After, `"`)}
		}
		edits = append(edits, e)
	}
	return edits
}
