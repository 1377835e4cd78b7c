package review

import (
	"regexp"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
)

// These values come from the stand-ins for downloads and certificates.
var (
	unknownDigests = regexp.MustCompile(`(sha256:)?\b` + unknownDigest + `[0-9a-f]{56}\b`)
	inputsDigest   = regexp.MustCompile(`(kinstall\.io/inputs: )"?[0-9a-f]+"?`)
	validity       = regexp.MustCompile(`(?m)^(valid +)\d.*`)
)

const unknown = "(unknown)"

// Document returns the comparison for display. It shows no made-up value as a real one.
func (result *Result) Document() render.Document {
	doc := render.NewDocument(result.Delta)
	doc.Offline, doc.Warnings = result.Offline, inventory.JSONDiagnostics(result.Diags)
	for _, c := range doc.Changes {
		for i, f := range c.Fields {
			before, after := withoutDigests(f.Before), withoutDigests(f.After)
			if before == unknown && after == unknown {
				before = ""
			}
			c.Fields[i].Before, c.Fields[i].After = before, after
		}
		if c.Text == nil {
			continue
		}
		before, after := withoutDigests(c.Text.Before), withoutDigests(c.Text.After)
		switch c.ID.Kind() {
		case resource.KindStaticPod:
			planned := unknown
			if inputsDigest.FindString(before) != inputsDigest.FindString(after) {
				planned = "(known after apply)"
			}
			before, after = inputsDigest.ReplaceAllString(before, "${1}"+unknown), inputsDigest.ReplaceAllString(after, "${1}"+planned)
		case resource.KindCertificate, resource.KindRotatedCertificate:
			before = validity.ReplaceAllString(before, "${1}"+unknown)
		}
		c.Text.Before, c.Text.After = before, after
	}
	return doc
}

func withoutDigests(text string) string {
	if !strings.Contains(text, unknownDigest) {
		return text
	}
	return unknownDigests.ReplaceAllString(text, unknown)
}
