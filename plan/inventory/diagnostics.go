package inventory

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/spelling"
)

// A problemClass is one type of error or warning. Every diagnostic of this package belongs to a
// class.
type problemClass struct {
	severity hcl.DiagnosticSeverity
	summary  string
	meaning  string // explanation of the class in the reference documentation
	hint     string // the default hint; advise replaces it with a specific one
}

// problemClasses lists all classes of errors and warnings, in the order of the reference
// documentation.
var problemClasses []*problemClass

func newClass(severity hcl.DiagnosticSeverity, summary, meaning, hint string) *problemClass {
	c := &problemClass{severity, summary, meaning, hint}
	problemClasses = append(problemClasses, c)
	return c
}

// problem is an error or warning about the inventory. Functions that validate a single value return
// problems without a source range, and the decoder adds the range later. If the value is a list or
// map, problem.path holds the keys and indices that lead to the invalid element.
type problem struct {
	hcl.Diagnostic
	path []any
}

// The method `at` returns a problem of this class at the given source range, which may be nil. The
// formatted text becomes the detail, and should say what was found and what was expected.
func (c *problemClass) at(subject *hcl.Range, format string, args ...any) *problem {
	return &problem{Diagnostic: hcl.Diagnostic{
		Severity: c.severity,
		Summary:  c.summary,
		Detail:   fmt.Sprintf(format, args...),
		Subject:  subject,
		Extra:    &Advice{Hint: c.hint},
	}}
}

func problemf(c *problemClass, format string, args ...any) *problem {
	return c.at(nil, format, args...)
}

// The method `at` returns a copy of the problem that points to the given source range.
func (p *problem) at(subject *hcl.Range) *problem {
	located := *p
	located.Subject = subject
	return &located
}

// The method `from` attaches the attribute's expression to the problem, so that the printed message
// shows the values of the variables in it. In a host group, a value such as count.index shows which
// host has the problem.
func (p *problem) from(o origin) *problem {
	if o.expr != nil {
		p.Expression, p.EvalContext = o.expr, o.ctx
	}
	return p
}

// advise replaces the class's default hint.
func (p *problem) advise(format string, args ...any) *problem {
	p.Extra = &Advice{Hint: fmt.Sprintf(format, args...), HideSource: adviceOf(&p.Diagnostic).HideSource}
	return p
}

// suggest sets a "Did you mean" hint if the given word is spelled like one of the known words.
func (p *problem) suggest(word string, known []string) *problem {
	if near := spelling.Nearest(word, known); near != "" {
		p.advise("Did you mean %q?", near)
	}
	return p
}

// The method secret marks the problem's source line as sensitive, so that the line is not printed.
func (p *problem) secret() *problem {
	p.Extra = &Advice{Hint: Hint(&p.Diagnostic), HideSource: true}
	return p
}

// Advice is the value that this package stores in hcl.Diagnostic.Extra. It keeps the hint on how to
// fix a problem separate from the problem's description.
type Advice struct {
	Hint string
	// HideSource is true if the source line may hold a secret.
	HideSource bool
	// MoreErrors and MoreWarnings are set only in the last diagnostic of a truncated list. They
	// count the errors and warnings that were omitted.
	MoreErrors, MoreWarnings int
}

// Hint returns a diagnostic's advice on how to fix the problem, or "" if there is none.
func Hint(diag *hcl.Diagnostic) string { return adviceOf(diag).Hint }

// Count returns the number of errors and warnings, including omitted ones.
func Count(diags hcl.Diagnostics) (errors, warnings int) {
	for _, diag := range diags {
		switch advice := adviceOf(diag); {
		case advice.MoreErrors+advice.MoreWarnings > 0:
			errors, warnings = errors+advice.MoreErrors, warnings+advice.MoreWarnings
		case diag.Severity == hcl.DiagWarning:
			warnings++
		default:
			errors++
		}
	}
	return errors, warnings
}

// adviceOf returns a diagnostic's Advice. Diagnostics from the HCL library have none, so it returns
// the zero value for them.
func adviceOf(diag *hcl.Diagnostic) Advice {
	if advice, ok := diag.Extra.(*Advice); ok && advice != nil {
		return *advice
	}
	return Advice{}
}

// maxDiagnostics is the number of diagnostics that are shown. The rest are only counted.
const maxDiagnostics = 50

// The method finish sorts the diagnostics by source position, with the inventory file first. It
// merges duplicates at the same position, because an error in a host group is reported once for
// each host.
func (d *decoder) finish(path string) {
	subject := func(diag *hcl.Diagnostic) hcl.Range {
		switch {
		case diag.Subject == nil:
			return hcl.Range{}
		case diag.Subject.Filename == path:
			return hcl.Range{Filename: " ", Start: diag.Subject.Start, End: diag.Subject.End} // the file name " " sorts before all real file names
		}
		return *diag.Subject
	}
	slices.SortStableFunc(d.diags, func(a, b *hcl.Diagnostic) int {
		first, second := subject(a), subject(b)
		return cmp.Or(strings.Compare(first.Filename, second.Filename), cmp.Compare(first.Start.Byte, second.Start.Byte))
	})
	type key struct {
		summary string
		subject hcl.Range
	}
	kept := make(map[key][]*hcl.Diagnostic)
	repeats := make(map[*hcl.Diagnostic]int)
	var folded hcl.Diagnostics
	for _, diag := range d.diags {
		k := key{diag.Summary, subject(diag)}
		i := slices.IndexFunc(kept[k], func(other *hcl.Diagnostic) bool {
			otherHost := diag.EvalContext != nil && other.EvalContext != nil && diag.EvalContext != other.EvalContext // true if the diagnostics are about different hosts of one host group
			return other.Detail == diag.Detail || diag.Subject != nil && otherHost
		})
		if i >= 0 {
			repeats[kept[k][i]]++
			continue
		}
		kept[k] = append(kept[k], diag)
		folded = append(folded, diag)
	}
	for diag, n := range repeats {
		if diag.Subject != nil {
			diag.Detail += fmt.Sprintf(" (Other hosts with this problem: %d.)", n)
		}
	}
	d.diags = limited(folded)
}

// The function `limited` shortens long messages and keeps at most maxDiagnostics diagnostics,
// dropping warnings before errors. If it drops any, it appends a diagnostic that says how many.
func limited(diags hcl.Diagnostics) hcl.Diagnostics {
	for _, diag := range diags {
		diag.Summary, diag.Detail = shortened(diag.Summary, 200), shortened(diag.Detail, 2000)
		if advice, ok := diag.Extra.(*Advice); ok {
			advice.Hint = shortened(advice.Hint, 2000)
		}
	}
	if len(diags) <= maxDiagnostics {
		return diags
	}
	errors, warnings := Count(diags)
	room := map[hcl.DiagnosticSeverity]int{hcl.DiagError: maxDiagnostics, hcl.DiagWarning: max(maxDiagnostics-errors, 0)}
	errors, warnings = max(errors-room[hcl.DiagError], 0), max(warnings-room[hcl.DiagWarning], 0)
	diags = slices.DeleteFunc(diags, func(diag *hcl.Diagnostic) bool {
		room[diag.Severity]--
		return room[diag.Severity] < 0
	})
	rest := tooMany.at(nil, "Not shown: %s.", english.Count(errors, "more error"))
	switch {
	case errors == 0:
		rest.Severity, rest.Detail = hcl.DiagWarning, fmt.Sprintf("Not shown: %s.", english.Count(warnings, "more warning"))
	case warnings > 0:
		rest.Detail = fmt.Sprintf("Not shown: %s and %s.", english.Count(errors, "more error"), english.Count(warnings, "warning"))
	}
	rest.Extra = &Advice{Hint: tooMany.hint, MoreErrors: errors, MoreWarnings: warnings}
	return append(diags, &rest.Diagnostic)
}

// shortened truncates s to limit bytes and appends an ellipsis.
func shortened(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "…"
}
