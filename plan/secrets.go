package plan

import (
	"encoding/json"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Redactor returns a function that hides secrets in a message or a log excerpt. Besides the secrets
// that it recognizes, it hides the credentials in the delta's files, scripts and objects, which a
// failing program may quote in any form. The call reads all of those, so keep its result.
func (d *Delta) Redactor() func(text string) string {
	known, read := redact.Set{}, map[string]bool{}
	add := func(content string) {
		if !read[content] { // most files are the same on many hosts
			read[content] = true
			known.AddCredentials(content)
		}
	}
	for _, c := range d.NodeChecks() {
		add(c.Run)
	}
	for _, item := range d.Items {
		switch r := item.Step.Resource.(type) {
		case resource.Object:
			var object any
			_ = json.Unmarshal(r.Manifest, &object) // the manifest is empty for an unchanged object of a chart
			known.AddCredentials(object)
			continue
		case resource.File:
			if item.Step.User != nil {
				add(r.Content)
			}
		}
		if text := item.Change.Text; text != nil && item.Change.Changes() {
			add(text.Before)
			add(text.After)
		}
	}
	return known.Text
}
