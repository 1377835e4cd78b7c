package inventory

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// settingOf returns the ChangeRule.Setting for an attribute or label. The first argument lists the
// names of the enclosing blocks.
func settingOf(path []string, name string) string {
	return strings.Replace(strings.Join(path, ".")+"."+strings.ToLower(name), "host.ssh.", "ssh.", 1)
}

// schemaSettings lists every attribute and label of the blocks inside b.
func schemaSettings(outer []string, b *schema.Block) []string {
	var settings []string
	for _, nested := range b.Blocks {
		if nested.Overrides != nil {
			continue
		}
		path := append(slices.Clone(outer), nested.Name)
		if nested.Label != nil {
			settings = append(settings, settingOf(path, nested.Label.Name))
		}
		for _, a := range nested.Attrs {
			settings = append(settings, settingOf(path, a.Name))
		}
		settings = append(settings, schemaSettings(path, nested)...)
	}
	return settings
}

func TestEverySettingHasAChangeRule(t *testing.T) {
	settings := schemaSettings(nil, topLevel())
	rules := map[string]int{}
	for _, r := range ChangeRules() {
		rules[r.Setting]++
		parent := r.Setting[:strings.LastIndexByte(r.Setting, '.')]
		if !slices.Contains(settings, r.Setting) && !slices.Contains(settings, parent) {
			t.Errorf("%s has a change rule, but is neither an attribute nor a key of one", r.Setting)
		}
		if rules[r.Setting] > 1 {
			t.Errorf("%s has several change rules", r.Setting)
		}
		if r.Mutability != Mutable && (r.Effect == "" || r.Remedy == "") || r.Mutability == Disruptive && r.Impact == "" {
			t.Errorf("the change rule of %s lacks its effect, remedy or impact", r.Setting)
		}
	}
	for _, setting := range settings {
		if rules[setting] == 0 {
			t.Errorf("%s has no change rule: decide whether it can change on a running cluster, and add it to mutability.go", setting)
		}
	}
}

const changesPage = "inventory-changes.md"

// changeText returns the text for the column "can change" in the reference documentation of a
// setting.
func changeText(setting string) string {
	link := func(text, section string) string { return fmt.Sprintf("[%s](%s#%s)", text, changesPage, section) }
	rules := ChangeRules()
	i := slices.IndexFunc(rules, func(r ChangeRule) bool { return r.Setting == setting })
	switch {
	case i < 0:
		return "unknown" // TestEverySettingHasAChangeRule reports the missing rule
	case rules[i].Mutability == Immutable:
		return link("no", "immutable-settings")
	case rules[i].Mutability == Disruptive:
		return link("with disruption", "disruptive-settings")
	case slices.ContainsFunc(rules, func(r ChangeRule) bool { return strings.HasPrefix(r.Setting, setting+".") }):
		return link("most keys", "keys-of-args-and-settings")
	case rules[i].Effect != "":
		return link("yes, see note", "mutable-settings")
	}
	return "yes"
}

const changesHead = "# Inventory: immutable and disruptive settings\n\n" + referenceMark +
	"Before any change, the plan compares these settings with the values that the hosts and the API have. See [Settings that can't change freely](../guides/changing.md#settings-that-cant-change-freely). " +
	"`name` and `kind` also stand for the label of a block, as in `runtime \"containerd\"`. The rules for `kubelet` and `runtime` also apply in pools and hosts.\n"

const changesTail = "\n## Keys of args and settings\n\n" +
	"The tables list the keys of `args` and `settings` that can't change freely. A kubelet flag, such as `cpu-manager-policy`, follows the rule of its setting. " +
	"`runtime.settings.snapshotter` stands for that key of containerd's plugin `io.containerd.cri.v1.images`.\n\n" +
	"`kinstall validate` refuses the flags that kinstall sets itself, such as `service-cluster-ip-range` and `data-dir`. " +
	"It also refuses `service-account-issuer`, `etcd-prefix` and `root-dir`; their rules apply when someone has set them on a host by hand.\n"

// referChanges writes the reference page about changing settings. Settings with the same rule share
// a row.
func referChanges() []byte {
	out := bytes.NewBufferString(changesHead)
	for _, section := range []struct {
		class Mutability
		head  string
	}{
		{Immutable, "Immutable settings\n\nThe plan refuses a change. Where a manual procedure exists, the plan accepts the change after you have prepared the host, and names its impact.\n\n| setting | why | what to do | impact of the procedure |\n|---|---|---|---|"},
		{Disruptive, "Disruptive settings\n\nApply makes the change, and the plan names the disruption.\n\n| setting | effect | what to do | impact |\n|---|---|---|---|"},
		{Mutable, "Mutable settings\n\nAll other settings can change. These have a note:\n\n| setting | note |\n|---|---|"},
	} {
		fmt.Fprintf(out, "\n## %s\n", section.head)
		var rows []string
		names := map[string][]string{}
		for _, r := range ChangeRules() {
			if r.Mutability != section.class || r.Effect == "" {
				continue
			}
			row := r.Effect
			if r.Mutability != Mutable {
				row += " | " + r.Remedy + " | " + string(r.Impact)
			}
			if names[row] == nil {
				rows = append(rows, row)
			}
			names[row] = append(names[row], "`"+r.Setting+"`")
		}
		for _, row := range rows {
			fmt.Fprintf(out, "| %s | %s |\n", strings.Join(names[row], ", "), row)
		}
	}
	out.WriteString(changesTail)
	return out.Bytes()
}
