package render

import (
	"io"
	"slices"

	"github.com/kinstall/kinstall/plan"
)

// destructiveRisks returns the risks that a plan lists before all others.
func destructiveRisks(d *plan.Delta) []Risk {
	risks := []Risk{}
	for _, c := range d.Destructive() {
		risks = append(risks, Risk{Kind: string(c.Impact), Destructive: true, Text: string(c.Impact) + ": " + c.Summary, Hint: c.Hint})
	}
	return risks
}

func (doc *Document) destructive() bool {
	return slices.ContainsFunc(doc.Risks, func(r Risk) bool { return r.Destructive })
}

// Reminder prints the part of a plan that is repeated above a confirmation prompt: the destructive
// changes, and the earlier changes that the plan undoes. It prints nothing if there are none.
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
