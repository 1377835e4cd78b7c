package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/intent"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const kindTrust = "trust"

// addMeaning adds the summary and the changes of trust, and shows new objects against their predecessors.
func (doc *Document) addMeaning(m intent.Summary) {
	doc.Intents, doc.Settings = m.Lines, m.Edits
	at := 0
	for at < len(doc.Risks) && doc.Risks[at].Destructive {
		at++
	}
	for i, r := range m.Trust {
		doc.Risks = slices.Insert(doc.Risks, at+i, Risk{Kind: kindTrust, Code: r.Code, Text: r.Summary})
	}
	for i, c := range doc.Changes {
		if old, ok := m.Predecessors[plan.NewStepID(c.Host, c.ID)]; ok && c.Text != nil {
			doc.Changes[i].Text = &resource.Text{Name: c.Text.Name, Before: old.YAML, After: c.Text.After}
			reason := resource.Reason{Cause: resource.Intent, Text: "replaces " + old.Name}
			if strings.Contains(c.Text.After, redact.Sensitive) {
				reason.Text += ", whose hidden values may differ"
			}
			doc.Changes[i].Reasons = append(slices.Clip(c.Reasons), reason)
		}
	}
}

// small reports whether a plan has one intent and so few changes that they are their own summary.
func (doc *Document) small() bool {
	const few = 4
	changed := map[resource.ID]bool{}
	for _, c := range doc.Changes {
		changed[c.ID] = true
	}
	return len(doc.Intents) == 1 && len(changed) <= few && doc.Offline == nil && (doc.Intents[0].Kind == intent.Setting || doc.Intents[0].Kind == intent.Addon)
}

// summary prints the intents. The title of an upgrade replaces those about versions.
func (t *text) summary() {
	lines, title := t.doc.Intents, "summary"
	switch u := t.doc.Upgrade; {
	case u != nil:
		lines, title = slices.DeleteFunc(slices.Clone(lines), func(l intent.Line) bool { return l.Kind == intent.Version }), u.Title
		if u.Undo != nil {
			lines = append(lines, intent.Line{Text: u.Undo.Text})
		}
	case len(lines) == 0, t.doc.small() && !t.options.Verbose:
		return
	case len(lines) == 1, lines[0].Kind == intent.Workloads: // too short for a heading
		for _, l := range lines {
			t.hanging(bold, "# ", "#   ", l.Text)
		}
		return
	}
	t.line(span{bold, "# " + Clean(title)})
	for _, l := range lines {
		t.hanging(plain, "  ", spaces(bodyIndent), l.Text)
	}
	t.line()
}

// editedText is a script, or a file that only the workstation reads.
type editedText struct {
	title string
	text  *resource.Text
}

// editedTexts returns the diffs that no step shows.
func (doc *Document) editedTexts() []editedText {
	var all []editedText
	seen := map[resource.Text]bool{}
	for _, e := range doc.Settings {
		switch {
		case e.Text == nil:
		case e.File == "":
			all = append(all, editedText{e.Text.Name + " " + e.Setting, e.Text})
		case !seen[*e.Text]: // many hosts may name the file
			all, seen[*e.Text] = append(all, editedText{"file " + e.File, e.Text}), true
		}
	}
	return all
}

func (t *text) editedTexts() {
	for _, e := range t.doc.editedTexts() {
		t.line(span{bold, "# " + Clean(e.title)})
		for _, l := range diffLines(e.text) {
			t.line(l)
		}
		t.line()
	}
}

// remarksOf describes the diagnostics of one severity. The caller must escape the result.
func remarksOf(diags []inventory.JSONDiagnostic, severity string) []pageRemark {
	var remarks []pageRemark
	for _, d := range diags {
		where := "inventory"
		if d.Range != nil {
			where = fmt.Sprintf("%s:%d", d.Range.File, d.Range.Start.Line)
		}
		if d.Severity == severity {
			remarks = append(remarks, pageRemark{Where: where, Text: d.Summary + ": " + d.Detail, Hint: d.Hint})
		}
	}
	return remarks
}

func (t *text) warnings() {
	if len(t.doc.Warnings) == 0 {
		return
	}
	t.line(span{bold, "# warnings"})
	for _, r := range remarksOf(t.doc.Warnings, "warning") {
		t.hanging(yellow, "  ", spaces(bodyIndent), r.Where+": "+r.Text)
		t.hint(r.Hint)
	}
	t.line()
}
