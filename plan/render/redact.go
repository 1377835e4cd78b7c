package render

import (
	"slices"
	"strconv"
	"sync"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// redact hides the secrets in every part of the document that has text from the user, a host or the
// cluster. All output formats are rendered from the result.
func (doc *Document) redact(d *plan.Delta) {
	shown := map[resource.Text]resource.Text{} // most files are the same on many hosts
	hideText := func(t resource.Text) resource.Text {
		if _, ok := shown[t]; !ok {
			shown[t] = t.Redacted()
		}
		return shown[t]
	}
	redactor := sync.OnceValue(d.Redactor)
	hide := func(texts ...*string) {
		for _, text := range texts {
			if *text != "" {
				*text = redactor()(*text)
			}
		}
	}
	for i := range doc.Changes {
		c := &doc.Changes[i]
		c.Change = c.Redacted(hideText)
		c.Log = slices.Clone(c.Log)
		for line := range c.Log {
			hide(&c.Log[line])
		}
	}
	doc.Health = slices.Clone(doc.Health)
	for i := range doc.Health {
		hide(&doc.Health[i].Summary, &doc.Health[i].Hint)
	}
	for i := range doc.NodeChecks {
		hide(&doc.NodeChecks[i].Text)
	}
	for i := range doc.Problems {
		hide(&doc.Problems[i].Summary, &doc.Problems[i].Hint)
	}
	for i, r := range doc.Risks {
		if r.Kind == "host" || r.Kind == string(plan.ImpactDisruption) { // the other kinds have only names
			hide(&doc.Risks[i].Text, &doc.Risks[i].Hint)
		}
	}
	for i := range doc.Hosts {
		hide(&doc.Hosts[i].Error)
	}
	hide(&doc.Cluster.Error)
}

// wasPrivate reports whether a field is the mode of a file that not everyone could read.
func wasPrivate(f resource.Field) bool {
	mode, err := strconv.ParseUint(f.Before, 8, 32)
	return f.Name == "mode" && err == nil && mode&0o004 == 0
}
