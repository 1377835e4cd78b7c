package resource

import (
	"slices"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/fact"
)

// objectText is the name of the Text of a Kubernetes object. Its secrets are hidden before it is
// encoded as YAML.
const objectText = "object"

// Redacted returns the text without the credentials that package redact recognizes.
func (t Text) Redacted() Text {
	if t.Name == "script" {
		t.Before, t.After = redact.Set(nil).ScriptChange(t.Before, t.After)
	} else if t.Name != objectText {
		t.Before, t.After = redact.Set(nil).FileChange(t.Before, t.After)
	}
	t.Before = redact.Previous(t.Before, t.After)
	return t
}

// Redacted returns a copy of the change that may be shown or stored. It has no secrets, and none of
// the data that only apply needs. hideText is Text.Redacted, or a cache of it.
func (c Change) Redacted(hideText func(Text) Text) Change {
	hide := redact.Set(nil).Text
	c.Evidence, c.Removes, c.Record = "", nil, fact.Record{}
	if c.Sensitive {
		c.Text = nil
	} else if c.Text != nil {
		text := hideText(*c.Text)
		c.Text = &text
	}
	c.Fields, c.Reasons = append([]Field(nil), c.Fields...), slices.Clone(c.Reasons)
	for i, f := range c.Fields {
		if f.Sensitive {
			f.Before, f.After = "", ""
		}
		c.Fields[i].Before, c.Fields[i].After = hide(f.Before), hide(f.After)
	}
	for i, r := range c.Reasons {
		c.Reasons[i].Text = hide(r.Text)
	}
	return c
}
