package render

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// hasSettings reports whether the plan replaces the files of another installer. See
// resource.Change.Settings.
func (doc *Document) hasSettings() bool {
	return slices.ContainsFunc(doc.Changes, func(c Change) bool { return len(c.Settings) > 0 })
}

// hostLists maps keys to hosts, and keeps the order in which the keys were added.
type hostLists[K comparable] struct {
	keys  []K
	hosts map[K][]string
}

func (l *hostLists[K]) add(key K, host string) {
	if l.hosts == nil {
		l.hosts = map[K][]string{}
	}
	if l.hosts[key] == nil {
		l.keys = append(l.keys, key)
	}
	l.hosts[key] = append(l.hosts[key], host)
}

// settings prints each changed setting once for each component, and only names what else is replaced.
// The user's own add-ons and steps are printed in full.
func (t *text) settings(sections []section) {
	type setting struct {
		id    resource.ID
		field resource.Field
	}
	var components hostLists[resource.ID]
	var settings hostLists[setting]
	var others hostLists[string] // the names, by sign and kind
	var own []section
	for _, s := range sections {
		rest := section{host: s.host}
		for _, e := range s.entries {
			switch kind := Sign(e.Action) + " " + e.Kind; {
			case e.Block == model.BlockAddon || e.Block == model.BlockStep:
				rest.entries = append(rest.entries, e)
			case len(e.Settings) > 0:
				components.add(e.ID, s.host)
				for _, f := range e.Settings {
					settings.add(setting{e.ID, f}, s.host)
				}
			case e.gate == nil && e.Action != resource.Create && !slices.Contains(others.hosts[kind], e.Name):
				others.add(kind, e.Name)
			}
		}
		if len(rest.entries) > 0 {
			own = append(own, rest)
		}
	}
	for _, id := range components.keys {
		t.line(span{bold, Clean("# settings in " + id.Name() + " on " + t.some(components.hosts[id]))})
		for _, s := range settings.keys {
			if s.id != id {
				continue
			}
			action, line := resource.Update, t.formatField(s.field)
			if s.field.Before == "" {
				action = resource.Create
			} else if s.field.After == "" {
				action, line = resource.Delete, s.field.Name+" "+s.field.Before
			}
			if hosts := settings.hosts[s]; len(hosts) < len(components.hosts[id]) {
				line += " (on " + t.some(hosts) + ")"
			}
			t.hanging(signOf(action).style, "  "+Sign(action)+" ", spaces(bodyIndent), line)
		}
		t.line()
	}
	t.line(span{bold, "# other changes to existing resources"})
	for _, kind := range others.keys {
		t.hanging(plain, "  ", spaces(bodyIndent), kind+" "+strings.Join(others.hosts[kind], ", "))
	}
	t.line(span{dim, "To list the new resources and to show the diffs, add -verbose."})
	t.line()
	for _, s := range own {
		t.section(s)
	}
}
