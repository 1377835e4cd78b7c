package render

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// The type sign describes how a printed plan shows an action, such as create or delete.
type sign struct {
	mark    string // the one-character symbol, such as "+"
	style   style  // style of the line
	column  int    // column in the overview table, or -1 for none
	counted string // label after a count: "to create"
}

var signs = map[resource.Action]sign{
	resource.Create:   {"+", green, 0, "to create"},
	resource.Update:   {"~", yellow, 1, "to change"},
	resource.Replace:  {"±", magenta, 1, "to change"},
	resource.Delete:   {"-", red, 2, "to delete"},
	resource.Restart:  {"↻", cyan, 3, "to restart"},
	resource.Reload:   {"↻", cyan, 3, "to restart"},
	resource.Verify:   {"◎", yellow, 4, "to check"},
	resource.Deferred: {"?", cyan, 5, "known after apply"},
	resource.Wait:     {"◷", dim, -1, "waited for"},
}

func signOf(a resource.Action) sign {
	if s, ok := signs[a]; ok {
		return s
	}
	return sign{" ", plain, -1, string(a)}
}

// Sign returns the symbol of an action in a printed plan.
func Sign(a resource.Action) string { return signOf(a).mark }

// bodyIndent is the indentation of fields and diff lines. The diff's + and - signs are two columns
// to the left.
const bodyIndent = 6

// notShown replaces a sensitive value.
const notShown = "(sensitive, not shown)"

// The function head returns the unstyled first line of a change: " ~ file /etc/hosts".
func head(change Change) string {
	mark := ""
	if change.RevertsItself {
		mark = " (auto-rollback)"
	}
	return "  " + Sign(change.Action) + " " + Clean(change.Kind+" "+change.Name) + mark
}

// reasonColumn returns the screen column in which the reason of each change starts. The column is
// to the right of the longest resource name, so that the reasons line up. Very long names are
// ignored, because they would leave no space for the reasons.
func (t *text) reasonColumn(sections []section) int {
	limit := 56
	if width := t.options.Width; width > 0 {
		limit = min(limit, width-26)
	}
	column := 30
	for _, s := range sections {
		for _, e := range s.entries {
			if n := columns(head(e.Change)) + 2; n > column && n <= limit {
				column = n
			}
		}
	}
	return column
}

func (t *text) entry(e entry) {
	change := e.Change
	sign := signOf(change.Action)
	if e.gate != nil {
		t.head(head(change), sign, []span{{dim, e.gate.Text}})
		return
	}
	notes := t.reasons(change)
	if t.folds(change) {
		t.head(head(change), sign, t.folded(change, notes))
		return
	}
	body := t.fieldLines(change.Change)
	inline := ""
	if len(notes) == 0 && len(body) == 1 && columns(head(change))+2+columns(body[0].text)-bodyIndent <= t.width() {
		inline, body = body[0].text[bodyIndent:], nil
	}
	switch {
	case change.Sensitive && len(notes) == 0 && len(body) == 0 && inline == "":
		inline = notShown
	case change.Sensitive:
		body = append(body, span{dim, spaces(bodyIndent) + notShown})
	case change.ID.Kind() == resource.KindCommand: // a script is never cut
		body = append(body, diffLines(change.Text)...)
	default:
		body = append(body, t.cut(append(binaryLines(change.Binary), diffLines(change.Text)...))...)
		body = append(body, t.logLines(change.Change)...)
	}
	// If the same details were already printed for another host, print "(the same as on HOST)"
	// instead. Do so only if this makes the output shorter.
	if (len(body) > 1 || len(body) > 0 && len(notes) == 0) && !t.options.Verbose {
		key := fmt.Sprintf("%s\x00%s\x00%s\x00%v", change.ID, change.Action, inline, body)
		if host, repeated := t.first[key]; repeated {
			notes, inline, body = append(notes, span{dim, "(the same as on " + host + ")"}), "", nil
		} else {
			t.first[key] = change.Host
		}
	}
	if inline != "" {
		notes = append(notes, span{dim, inline})
	}
	t.head(head(change), sign, notes)
	for _, l := range body {
		t.line(l)
	}
}

// shownLog is the maximum number of log lines shown without -verbose.
const shownLog = 6

// logLines formats the last log lines of a failing service, followed by the change's hint.
func (t *text) logLines(change resource.Change) []span {
	var lines []span
	log := change.Log
	if !t.options.Verbose {
		log = fact.Complaints(log)
		log = log[max(len(log)-shownLog, 0):]
	}
	for _, l := range log {
		margin := "| "
		for _, part := range wrap(Clean(l), t.options.Width-bodyIndent-4) {
			lines = append(lines, span{dim, spaces(bodyIndent) + margin + part})
			margin = "|   " // continuation line
		}
	}
	if change.Hint != "" {
		for _, part := range wrap("hint: "+Clean(change.Hint), t.options.Width-bodyIndent) {
			lines = append(lines, span{plain, spaces(bodyIndent) + part})
		}
	}
	return lines
}

// width returns the layout width, or a very large number if there is no limit.
func (t *text) width() int {
	if t.options.Width <= 0 {
		return 1 << 20
	}
	return t.options.Width
}

// The method head prints the first line of a change, followed by its notes, such as the reasons for
// the change. The notes start at t.column if they fit there. Longer notes are aligned with the
// right margin. Notes that don't fit on the line at all are printed on the following lines.
func (t *text) head(head string, sign sign, notes []span) {
	first := []span{{sign.style, head}}
	if len(notes) == 0 {
		t.line(first...)
		return
	}
	longest := 0
	for i := range notes {
		notes[i].text = Clean(notes[i].text)
		longest = max(longest, columns(notes[i].text))
	}
	start := max(columns(head)+2, min(t.column, t.width()-longest))
	if start+longest <= t.width() {
		for i, n := range notes {
			if i == 0 {
				t.line(span{sign.style, head}, span{plain, spaces(start - columns(head))}, n)
				continue
			}
			t.line(span{plain, spaces(start)}, n)
		}
		return
	}
	t.line(first...)
	const because = "because: "
	for _, n := range notes {
		first := because
		if n.style == dim { // a dim note is not a reason, so it gets no "because:"
			first = ""
		}
		for i, part := range wrap(n.text, t.options.Width-bodyIndent-len(because)) {
			label := first
			if i > 0 {
				label = spaces(len(first))
			}
			t.line(span{dim, spaces(bodyIndent) + label}, span{n.style, part})
		}
	}
}

// The method reasons formats the reasons of a change. Drift gets the prefix "drift:", so that users
// can search for it and distinguish it from inventory changes.
func (t *text) reasons(change Change) []span {
	var notes []span
	for _, r := range change.Reasons {
		switch {
		case r.Cause == resource.Drift && !t.doc.host(change.Host).New:
			notes = append(notes, span{yellow, "drift: " + r.Text})
		case r.Cause == resource.Expiry:
			notes = append(notes, span{yellow, r.Text})
		default:
			notes = append(notes, span{plain, r.Text})
		}
	}
	return notes
}

// fieldLines formats the changed fields of a resource, one per line. Several added values of the
// same field are listed on one line. If all fields together fit on one line, fieldLines returns
// only that line.
func (t *text) fieldLines(change resource.Change) []span {
	var lines []span
	fields := change.Fields
	for len(fields) > 0 {
		f := fields[0]
		fields = fields[1:]
		line := Clean(t.formatField(f))
		if f.Before == "" && !f.Sensitive {
			for len(fields) > 0 && fields[0].Name == f.Name && fields[0].Before == "" && !fields[0].Sensitive {
				line += ", " + Clean(fields[0].After)
				fields = fields[1:]
			}
		}
		indent := bodyIndent
		for _, part := range wrap(line, t.options.Width-bodyIndent) {
			lines = append(lines, span{plain, spaces(indent) + part})
			indent = bodyIndent + 2
		}
	}
	return joinFields(lines, t.width())
}

// joinFields puts short fields on one line.
func joinFields(lines []span, width int) []span {
	if len(lines) == 0 {
		return nil
	}
	total := spaces(bodyIndent)
	for i, l := range lines {
		if i > 0 {
			total += "; "
		}
		total += strings.TrimSpace(l.text)
	}
	if columns(total) > width {
		return lines
	}
	return []span{{plain, total}}
}

// formatField formats a changed field, such as "mode 0644 → 0600". If a new field's value equals
// its name, the word is printed once: "active" instead of "active active".
func (t *text) formatField(f resource.Field) string {
	if f.Sensitive {
		return f.Name + " " + notShown
	}
	before, after := f.Before, f.After
	if (f.Name == "sha256" || strings.HasPrefix(f.After, digestPrefix)) && !t.options.Verbose {
		before, after = shortDigest(before), shortDigest(after)
	}
	name := f.Name + " "
	if f.Name == f.After && f.Before == "" {
		name = ""
	}
	switch {
	case before == "":
		return name + after
	case after == "":
		return name + before + " → (none)"
	default:
		return name + before + " → " + after
	}
}

// digestPrefix starts an image digest.
const digestPrefix = "sha256:"

// shortDigest abbreviates a digest for display.
func shortDigest(s string) string {
	const enough = 12
	s = strings.TrimPrefix(s, digestPrefix)
	if len(s) <= enough {
		return s
	}
	return s[:enough] + "…"
}
