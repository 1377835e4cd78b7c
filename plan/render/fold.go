package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// shownDiff is the maximum number of lines of a diff shown without -verbose.
	shownDiff = 24
	// worthFolding is the minimum number of repeated changes that are replaced with one summary
	// line.
	worthFolding = 3
	// The constant more is appended to the line of a new resource if some of its details don't fit.
	more = "; …"
)

// The method folds reports whether a change is shortened to one line. New resources are shortened,
// because they have no old state to compare with. A change with a log or a hint, such as a failing
// service, is always shown in full.
func (t *text) folds(change Change) bool {
	if t.options.Verbose || change.Action != resource.Create && change.Action != resource.Deferred || len(change.Log) > 0 || change.Hint != "" {
		return false
	}
	for _, f := range change.Fields {
		if f.Before != "" {
			return false
		}
	}
	if change.Binary != nil {
		return change.Binary.Before == 0
	}
	return change.Text == nil || change.Text.Before == "" || change.Text.Before == change.Text.After
}

// The method folded returns the text for the single line of a new resource. The text starts with
// the reason for the change, followed by as many of the resource's details as fit.
func (t *text) folded(change Change, notes []span) []span {
	var parts []string
	for _, brief := range change.Brief {
		parts = append(parts, Clean(brief))
	}
	if len(parts) == 0 {
		for _, f := range change.Fields {
			parts = append(parts, Clean(t.formatField(f)))
		}
		switch text := change.Text; {
		case change.Sensitive:
			parts = append(parts, notShown)
		case change.Binary != nil:
			parts = append(parts, fmt.Sprintf("binary, %d bytes", change.Binary.After))
		case text == nil || text.After == "":
		default:
			parts = append(parts, english.Count(strings.Count(strings.TrimSuffix(text.After, "\n"), "\n")+1, "line"))
		}
	}
	if len(notes) > 1 {
		return notes // with several reasons, omit the details
	}
	// The details normally must fit to the right of the reason column. If there is no reason, the
	// first detail may use all the space after the resource's name.
	wide := t.width() - columns(head(change)) - 2
	room := min(wide, t.width()-t.column)
	reason := ""
	if len(notes) == 1 {
		reason = notes[0].text
	}
	text, left := reason, false
	for _, part := range parts {
		joined := part
		if text != "" {
			joined = text + "; " + part
		}
		if columns(joined) > wide || text != "" && columns(joined)+columns(more) > room {
			left = true
			break
		}
		text = joined
	}
	if left && text != "" && columns(text)+columns(more) <= room {
		text += more
	}
	switch {
	case text == "":
		return notes
	case len(notes) == 1:
		return []span{{notes[0].style, text}}
	default:
		return []span{{dim, text}}
	}
}

// The method cut truncates a long diff, unless Verbose is set.
func (t *text) cut(lines []span) []span {
	if t.options.Verbose || len(lines) <= shownDiff+2 {
		return lines
	}
	rest := len(lines) - shownDiff
	return append(lines[:shownDiff:shownDiff], span{dim, fmt.Sprintf("%s(%d more lines; -verbose shows them)", spaces(bodyIndent), rest)})
}

// The method repeated shortens a host's section by removing the new resources that were already
// printed for an earlier host. It compares with the one earlier host that has the most resources in
// common, and removes nothing if there are fewer than worthFolding. It returns the remaining
// entries, the number of removed entries, and the name of the earlier host.
func (t *text) repeated(s section) (rest []entry, taken int, host string) {
	if t.options.Verbose || s.host == plan.Operator || s.host == plan.Cluster {
		return s.entries, 0, ""
	}
	key := func(e entry) string { // returns "" for an entry that must stay, such as binary content that can't be compared
		if e.Action != resource.Create || e.Sensitive || e.RevertsItself || e.gate != nil || e.Binary != nil || !t.folds(e.Change) || t.drifted(e.Change) {
			return ""
		}
		text := ""
		if e.Text != nil {
			text = e.Text.After
		}
		return fmt.Sprintf("%s\x00%v\x00%v\x00%s", e.ID, e.Fields, e.Reasons, text)
	}
	keys := make([]string, len(s.entries))
	like := map[string]int{} // number of identical entries, by earlier host
	for i, e := range s.entries {
		keys[i] = key(e)
		if other := t.first[keys[i]]; other != "" {
			like[other]++
		}
	}
	for name, n := range like {
		if n > taken || n == taken && name < host {
			taken, host = n, name
		}
	}
	if taken < worthFolding {
		taken, host = 0, ""
	}
	for i, e := range s.entries {
		if host == "" || t.first[keys[i]] != host {
			rest = append(rest, e)
		}
	}
	for _, k := range keys {
		if k != "" && t.first[k] == "" {
			t.first[k] = s.host
		}
	}
	return rest, taken, host
}

// withoutCommonReason avoids repeating the same reason for many deferred changes ("known after
// apply"). It prints their most common reason once, and returns a copy of the entries in which that
// reason is cleared.
func (t *text) withoutCommonReason(entries []entry) []entry {
	waitsFor := func(e entry) string {
		if e.Action != resource.Deferred || len(e.Reasons) != 1 {
			return ""
		}
		return e.Reasons[0].Text
	}
	counts, most := map[string]int{}, ""
	for _, e := range entries {
		reason := waitsFor(e)
		if counts[reason]++; reason != "" && (most == "" || counts[reason] > counts[most]) {
			most = reason
		}
	}
	if t.options.Verbose || most == "" || counts[most] < worthFolding {
		return entries
	}
	t.hanging(dim, "  ", "  ", most+": changes marked ? are known after apply")
	entries = slices.Clone(entries)
	for i := range entries {
		if waitsFor(entries[i]) == most {
			entries[i].Reasons = nil
		}
	}
	return entries
}

// The method drifted reports whether the change repairs drift. Such a change is always shown.
func (t *text) drifted(change Change) bool {
	return slices.ContainsFunc(change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Drift }) && !t.doc.host(change.Host).New
}
