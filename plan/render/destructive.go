package render

import (
	"io"
	"slices"

	"github.com/kinstall/kinstall/plan"
)

// destructiveRisks returns a Risk for each destructive change, such as data loss. A plan lists
// these risks before all other risks.
func destructiveRisks(d *plan.Delta) []Risk {
	risks := []Risk{}
	for _, c := range d.Destructive() {
		risks = append(risks, Risk{Kind: string(c.Impact), Code: c.Code, Destructive: true, Text: string(c.Impact) + ": " + c.Summary, Hint: c.Hint})
	}
	return risks
}

func (doc *Document) destructive() bool {
	return slices.ContainsFunc(doc.Risks, func(r Risk) bool { return r.Destructive })
}

// Reminder repeats the most important parts of a plan above a confirmation prompt. It prints the
// destructive changes, and the settings from earlier applies that the plan would undo. It prints
// nothing if the plan has neither.
func Reminder(w io.Writer, doc Document, o Options) error {
	t := &text{options: o, doc: &doc}
	if doc.destructive() {
		t.line()
		t.line(span{bold, "# destructive changes"})
	}
	for _, risk := range doc.Risks {
		if risk.Destructive {
			t.message(t.risk(risk))
		}
	}
	if doc.undoes() {
		t.line()
		t.undoList()
	}
	_, err := w.Write(t.out.Bytes())
	return err
}
