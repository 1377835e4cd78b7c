package intent

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

// groups collects names under keys, and keeps the order of the keys.
type groups struct {
	keys    []string
	members map[string][]string
}

func (g *groups) add(key, name string) {
	if g.members == nil {
		g.members = map[string][]string{}
	}
	if g.members[key] == nil {
		g.keys = append(g.keys, key)
	}
	g.members[key] = append(g.members[key], name)
}

// some joins the first names of a list.
func some(names []string) string {
	const shown = 8
	if len(names) > shown+1 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// byHosts describes each edit. The same edit on several hosts is described once.
func byHosts(edits []Edit, describe func(name string, e Edit) string) []string {
	const hosts = "\x00"
	var same groups
	for _, e := range edits {
		host, name := splitHost(e.Setting)
		if host != "" {
			name += " of " + hosts
		}
		same.add(describe(name, e), host)
	}
	for i, text := range same.keys {
		same.keys[i] = strings.Replace(text, hosts, some(same.members[text]), 1)
	}
	return same.keys
}

func (e Edit) addsBlock() bool    { return e.block && e.Before == "" }
func (e Edit) removesBlock() bool { return e.block && e.After == "" }

func (e Edit) contains(inner Edit) bool { return strings.HasPrefix(inner.Setting, e.Setting+".") }

// inside returns the edits of a block's settings, from the sorted edits that follow it.
func (e Edit) inside(following []Edit) []Edit {
	if end := slices.IndexFunc(following, func(other Edit) bool { return !e.contains(other) }); end >= 0 {
		return following[:end]
	}
	return following
}

// elements returns the elements that a list gains and loses.
func (e Edit) elements() (added, removed []string) {
	var lists [2][]string
	for i, value := range []string{e.Before, e.After} {
		var list []json.RawMessage
		if json.Unmarshal([]byte(value), &list) != nil && value != "" {
			return nil, nil
		}
		for _, element := range list {
			lists[i] = append(lists[i], string(element))
		}
	}
	only := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
	}
	return only(lists[1], lists[0]), only(lists[0], lists[1])
}

// difference says what happens to a setting, after the setting's name.
func (e Edit) difference() string {
	var parts []string
	added, removed := e.elements()
	if len(added) > 0 {
		parts = append(parts, "gets "+strings.Join(added, ", "))
	}
	if len(removed) > 0 {
		parts = append(parts, "loses "+strings.Join(removed, ", "))
	}
	switch {
	case e.File != "":
		return "(the content of " + e.File + ")"
	case len(parts) > 0:
		return strings.Join(parts, " and ")
	case e.After == "":
		return "is removed"
	case e.After[0] == '(':
		return ""
	}
	return "is " + e.After
}

// sentence describes an edit with both values.
func sentence(name string, e Edit) string {
	if e.block && ruleOf(e.Setting) == "removed" { // "removed" is not a noun
		name = "the block " + name
	} else if e.Setting == "step.order" { // it is no attribute
		name = "the order of steps"
	}
	var text string
	switch {
	case e.File != "":
		text = "Changes the file " + e.File + " (" + name + ")"
	case e.addsBlock():
		text = strings.TrimSuffix("Adds "+name+" "+e.After, " "+inventory.Present)
	case e.After == "" && e.Before[0] == '(':
		text = "Removes " + name
	case e.After == "":
		text = "Removes " + name + ", which was " + e.Before
	case e.After == isScript && e.Before == "":
		text = "Adds the script " + name
	case e.After == isScript:
		text = "Changes the script " + name
	case e.Before == "":
		text = "Sets " + name + " to " + e.After
	case e.Before == e.After && e.After[0] == '(':
		text = strings.TrimSuffix("Changes "+name+" "+e.After, " "+inventory.Present)
	case e.Before == e.After:
		text = "Changes the secret in " + name + ": " + e.After
	case e.Before == inventory.Present:
		text = "Changes " + name + " to " + e.After
	default:
		text = "Changes " + name + " from " + e.Before + " to " + e.After
	}
	if e.When != "" {
		text += "; takes effect " + e.When
	}
	return text + "."
}
