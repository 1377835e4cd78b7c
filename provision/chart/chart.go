// Package chart renders the Helm charts of add-ons without a cluster.
package chart

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// Load reads an add-on's chart from a local path. Its errors are *hcl.Diagnostic.
func Load(a *inventory.Addon, from, kubernetes string) (*helm.Chart, error) {
	chart, err := helm.Load(a, from, kubernetes)
	if err != nil {
		return nil, diagnostic(a, err)
	}
	return chart, nil
}

// Render returns the objects of an add-on's chart as a manifest, for the given Kubernetes version.
// The CRDs come first, then the hooks, then the remaining objects. Errors are *hcl.Diagnostic. If
// the chart can't be rendered without the cluster, the diagnostic is only a warning.
func Render(a *inventory.Addon, from, kubernetes string) ([]byte, error) {
	chart, err := Load(a, from, kubernetes)
	if err != nil {
		return nil, err
	}
	preview, err := chart.Preview()
	if err != nil {
		return nil, diagnostic(a, err)
	}
	var manifest bytes.Buffer
	for _, o := range slices.Concat(preview.CRDs, preview.HookObjects, preview.Objects) {
		text, err := o.MarshalJSON() // ends with a newline
		if err != nil {
			return nil, diagnostic(a, err)
		}
		manifest.WriteString("---\n")
		manifest.Write(text)
	}
	return manifest.Bytes(), nil
}

func diagnostic(a *inventory.Addon, cause error) error {
	d := &hcl.Diagnostic{
		Severity: hcl.DiagError,
		Summary:  "Chart not usable",
		Detail:   fmt.Sprintf("%s, the chart of the add-on %q: %s.", a.Chart, a.Name, strings.TrimRight(cause.Error(), ".\n")),
		Subject:  &a.Block,
	}
	if input, ok := errors.AsType[*helm.InputError](cause); ok {
		d.Extra = &inventory.Advice{Hint: input.Remedy}
	}
	if errors.Is(cause, helm.ErrNeedsCluster) {
		d.Severity, d.Summary = hcl.DiagWarning, "Chart not checked"
		d.Extra = &inventory.Advice{Hint: "`kinstall plan` renders the chart for the cluster."}
	}
	return d
}
