package render_test

import (
	"html"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
)

// TestFormatsAgree checks that each format has the intents, risks, warnings, drains and restarts of the JSON.
func TestFormatsAgree(t *testing.T) {
	letters := func(text string) string {
		return regexp.MustCompile(`[^\pL\d]+`).ReplaceAllString(html.UnescapeString(text), "")
	}
	for _, c := range cases {
		doc := kept(t, c.delta(t))
		doc.Warnings = []inventory.JSONDiagnostic{{Severity: "warning", Summary: "Even number", Detail: "There are two members."}}
		story := []string{render.SummaryLine(doc), doc.Warnings[0].Detail}
		for _, l := range doc.Intents {
			if l.Kind == "version" {
				l.Text = doc.Upgrade.Title
			}
			story = append(story, l.Text)
		}
		for _, r := range doc.Risks {
			if len(r.Hosts) > 0 {
				r.Text += " on " + strings.Join(r.Hosts, " ")
			}
			story = append(story, r.Text, r.Rest)
		}
		for _, e := range slices.Concat(doc.Workloads, doc.Services) {
			story = append(story, e.Summary)
		}
		for _, f := range doc.Health {
			story = append(story, f.Summary)
		}
		for _, l := range doc.Later {
			story = append(story, l.Reason)
		}
		for _, name := range []string{"text", "markdown", "html"} {
			format, _ := render.Lookup(name)
			printed, _, _ := strings.Cut(rendered(t, func(w io.Writer) error { return format.Write(w, doc, render.Options{}) }), "<script type")
			printed = letters(printed)
			for _, line := range story {
				if !strings.Contains(printed, letters(render.Clean(line))) {
					t.Errorf("%s as %s lacks %q", c.name, name, line)
				}
			}
		}
	}
}
