package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision/fleet"
)

// diagnose prints diagnostics as text. It returns an error if any diagnostic is an error.
func (a *app) diagnose(c *cli.Context, files map[string]*hcl.File, diags hcl.Diagnostics) error {
	width, _ := a.Dimensions()
	if err := inventory.WriteDiagnostics(a.Err, files, diags, width, a.Color(a.ErrTerminal, c.Bool("no-color"))); err != nil {
		return err
	}
	if !diags.HasErrors() {
		return nil
	}
	errs, warnings := inventory.Count(diags)
	text := english.Count(errs, "error")
	if warnings > 0 {
		text += " and " + english.Count(warnings, "warning")
	}
	fmt.Fprintf(a.Err, "%s. Nothing was done.\n", text)
	return exit.Silently(exit.Failure)
}

// diagnoseFor prints diagnostics in the format that the flags select. With -json, it prints errors
// to standard output, in the format of `kinstall validate -json`. In all other cases it calls
// diagnose. With -format markdown, the errors are also the comment.
func (a *app) diagnoseFor(c *cli.Context, files map[string]*hcl.File, diags hcl.Diagnostics) error {
	if c.String("format") == "markdown" && diags.HasErrors() {
		if err := render.MarkdownErrors(a.Out, inventory.JSONDiagnostics(diags)); err != nil {
			return err
		}
	}
	if !c.Bool("json") && c.String("format") != "json" || !diags.HasErrors() {
		return a.diagnose(c, files, diags)
	}
	var err error
	if c.Command.Name == "apply" || c.Command.Name == "reset" || c.Command.Name == "reboot" { // these commands print one JSON object per line
		err = a.event(diagnosticsEvent{Type: "diagnostics", Diagnostics: inventory.JSONDiagnostics(diags)})
	} else {
		err = inventory.WriteDiagnosticsJSON(a.Out, diags)
	}
	if err != nil {
		return err
	}
	return exit.Silently(exit.Failure)
}

// diagnosticsEvent is the only line that apply -json prints for an invalid inventory.
type diagnosticsEvent struct {
	Type        string                     `json:"type"` // "diagnostics"
	Diagnostics []inventory.JSONDiagnostic `json:"diagnostics"`
}

// commentOn returns its error. With -format markdown, it first prints the error as the comment.
func (a *app) commentOn(c *cli.Context, err error) error {
	if ended, ok := errors.AsType[*exit.Error](err); c.String("format") != "markdown" || ok && ended.Err == nil {
		return err
	}
	failure := hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "Error", Detail: err.Error(), Extra: &inventory.Advice{Hint: exit.HintOf(err)}}}
	return cmp.Or(render.MarkdownErrors(a.Out, inventory.JSONDiagnostics(failure)), err)
}

// formatOf returns the output format that -format or -json selects.
func formatOf(c *cli.Context) (render.Format, error) {
	name := c.String("format")
	switch {
	case name == "" && c.Bool("json"):
		name = "json"
	case name == "":
		name = render.FormatNames()[0]
	case c.Bool("json") && name != "json":
		return render.Format{}, exit.Usage("", "kinstall %s: -json and -format %s can't be used together", c.Command.Name, name)
	}
	format, ok := render.Lookup(name)
	if !ok {
		names := render.FormatNames()
		return format, exit.Usage(suggestionOr("use one of "+strings.Join(names, ", "), name, names), "kinstall %s: -format %q is not known", c.Command.Name, name)
	}
	return format, nil
}

// printPlan prints a plan in the given format. On a terminal, it may use the pager.
func (a *app) printPlan(c *cli.Context, format render.Format, doc render.Document) error {
	width, _ := a.Dimensions()
	w := &bytes.Buffer{}
	if format.Pages && c.Bool("show-addresses") {
		if err := render.Addresses(w, doc); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	if err := format.Write(w, doc, render.Options{Color: a.Color(a.OutTerminal, c.Bool("no-color")), Width: width, Verbose: c.Bool("verbose"), Brief: isBrief(c, doc)}); err != nil {
		return err
	}
	// Don't use the pager with -yes, because an unattended command would wait until someone closes
	// it.
	return a.page(w.Bytes(), format.Pages && !c.Bool("no-pager") && !c.Bool("yes"))
}

// incomplete returns an error if the plan skips a renewal of certificates or an add-on, and
// otherwise nil.
func incomplete(d *plan.Delta) error {
	if f := d.PostponedRenewal(); f != nil {
		return &exit.Error{Code: exit.Failure, Err: errors.New(f.Summary), Advice: f.Hint}
	}
	if len(d.BlockedAddons) == 0 {
		return nil
	}
	return &exit.Error{Code: exit.Failure, Err: fmt.Errorf("%s not applied: %s", isOrAre(len(d.BlockedAddons), "add-on"), strings.Join(d.BlockedAddons, ", ")),
		Advice: "the plan's health section has the reasons"}
}

// applyExit returns the error that sets the exit code of an apply whose steps have all succeeded.
func applyExit(d *plan.Delta) error {
	if err := incomplete(d); err != nil {
		return err
	}
	for _, f := range d.Health {
		if f.Code == "endpoint-down" {
			return &exit.Error{Code: exit.Failure, Err: errors.New(f.Summary), Advice: f.Hint}
		}
	}
	return nil
}

// blockingError returns an error if problems or unreachable hosts prevent the apply, and otherwise
// nil. If at least one host is reachable, the error's hint suggests -skip-unreachable. The argument
// approved is nil unless the command applies a saved plan.
func blockingError(approved *approvedPlan, d *plan.Delta) error {
	if n := len(d.Problems); n > 0 {
		return &exit.Error{Code: problemCode(d), Err: fmt.Errorf("%s the plan, nothing was changed", pluralWithVerb(n, "problem", "blocks", "block"))}
	}
	if d.Blocked() {
		err := &exit.Error{Code: exit.Unreachable, Err: fmt.Errorf("%s unreachable, nothing was changed", isOrAre(len(d.Unreachable), "host"))}
		if len(d.Unreachable) < len(d.Plan.Hosts()) {
			err.Advice = "to continue without the unreachable hosts, run the same command with -skip-unreachable"
			if approved != nil { // the flag can't be added to a saved plan, so suggest a new plan
				err.Advice = fmt.Sprintf("to continue without the unreachable hosts: %s -skip-unreachable", approved.planCommandLine())
			}
		}
		return err
	}
	return nil
}

// problemCode returns the exit code for a plan that has problems. It is exit.Unreachable if every
// problem reports too few reachable hosts, and otherwise exit.Failure.
func problemCode(d *plan.Delta) int {
	if len(d.TooFew()) == len(d.Problems) {
		return exit.Unreachable
	}
	return exit.Failure
}

func isOrAre(n int, noun string) string { return pluralWithVerb(n, noun, "is", "are") }

// pluralWithVerb returns a count, a noun and the matching verb form: "1 host is", "2 hosts are".
func pluralWithVerb(n int, noun, one, many string) string {
	if n == 1 {
		many = one
	}
	return english.Count(n, noun) + " " + many
}

// isStale reports whether err means that a host has changed since the plan was computed.
func isStale(err error) bool { return errors.Is(err, fleet.ErrStale) }

// page shows text through the pager, if it is wanted. The pager handles interrupts itself.
func (a *app) page(text []byte, wanted bool) error {
	return a.Page(text, wanted, func() func() {
		_, height := a.Dimensions()
		a.paged = bytes.Count(text, []byte("\n")) >= height
		return a.enter(paging)
	})
}
