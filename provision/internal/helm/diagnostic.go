package helm

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory"
)

// Diagnostic reports the error of an add-on's chart at the add-on's block.
func Diagnostic(a *inventory.Addon, cause error) error {
	d := &hcl.Diagnostic{
		Severity: hcl.DiagError,
		Summary:  "Chart not usable",
		Detail:   fmt.Sprintf("%s, the chart of the add-on %q: %s.", a.Chart, a.Name, strings.TrimRight(cause.Error(), ".\n")),
		Subject:  &a.Block,
	}
	if input, ok := errors.AsType[*InputError](cause); ok {
		d.Extra = &inventory.Advice{Hint: input.Remedy}
	}
	if errors.Is(cause, ErrNeedsCluster) {
		d.Severity, d.Summary = hcl.DiagWarning, "Chart not checked"
		d.Extra = &inventory.Advice{Hint: "`kinstall plan` renders the chart for the cluster."}
	}
	return d
}
