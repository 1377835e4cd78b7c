// Package chart renders the Helm charts of add-ons without a cluster.
package chart

import (
	"bytes"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

// Load reads an add-on's chart from a local path. Its errors are *hcl.Diagnostic.
func Load(a *inventory.Addon, from, kubernetes string) (*helm.Chart, error) {
	chart, err := helm.Load(a, from, kubernetes)
	if err != nil {
		return nil, helm.Diagnostic(a, err)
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
		return nil, helm.Diagnostic(a, err)
	}
	var manifest bytes.Buffer
	for _, o := range slices.Concat(preview.CRDs, preview.HookObjects, preview.Objects) {
		text, err := o.MarshalJSON() // ends with a newline
		if err != nil {
			return nil, helm.Diagnostic(a, err)
		}
		manifest.WriteString("---\n")
		manifest.Write(text)
	}
	return manifest.Bytes(), nil
}
