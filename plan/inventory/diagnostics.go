package inventory

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/spelling"
)

// A problemClass is one type of error or warning. Every diagnostic of this package belongs to a
// class.
type problemClass struct {
	severity hcl.DiagnosticSeverity
	summary  string
	meaning  string // for the reference
	hint     string // the default hint; advise replaces it with a specific one
}

// problemClasses lists all classes, in the order of the reference.
var problemClasses []*problemClass

func newClass(severity hcl.DiagnosticSeverity, summary, meaning, hint string) *problemClass {
	c := &problemClass{severity, summary, meaning, hint}
	problemClasses = append(problemClasses, c)
	return c
}

// problem is a diagnostic of this package. A problem that a grammar returns has no source range
// yet. Its field path holds the keys and indices that lead to the invalid element of the value.
type problem struct {
	hcl.Diagnostic
	path []any
}

// at returns a diagnostic of this class. The detail says what was found and what was expected.
// subject is nil if there is no source to point at.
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

// at returns a copy of the problem with a subject.
func (p *problem) at(subject *hcl.Range) *problem {
	located := *p
	located.Subject = subject
	return &located
}

// from adds the values of the expression's variables to the message. In a host group, these values
// show which host has the problem.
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

// secret hides the source line in the output.
func (p *problem) secret() *problem {
	p.Extra = &Advice{Hint: Hint(&p.Diagnostic), HideSource: true}
	return p
}

// Advice is the Extra of this package's diagnostics. It keeps the hint separate from the
// description of the problem.
type Advice struct {
	Hint string
	// HideSource is true if the source line may hold a secret.
	HideSource bool
	// MoreErrors and MoreWarnings count the omitted diagnostics that this one summarizes.
	MoreErrors, MoreWarnings int
}

// Hint returns the advice that goes with a diagnostic, "" when there is none.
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

// adviceOf returns the zero Advice for diagnostics from the HCL library.
func adviceOf(diag *hcl.Diagnostic) Advice {
	if advice, ok := diag.Extra.(*Advice); ok && advice != nil {
		return *advice
	}
	return Advice{}
}

// maxDiagnostics is the number of diagnostics that are shown. The rest are only counted.
const maxDiagnostics = 50

// finish sorts the diagnostics by source position, with the inventory file first. It merges
// duplicates at the same position, because an error in a host group is reported once for each host.
func (d *decoder) finish(path string) {
	subject := func(diag *hcl.Diagnostic) hcl.Range {
		switch {
		case diag.Subject == nil:
			return hcl.Range{}
		case diag.Subject.Filename == path:
			return hcl.Range{Filename: " ", Start: diag.Subject.Start, End: diag.Subject.End} // before all others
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
			otherHost := diag.EvalContext != nil && other.EvalContext != nil && diag.EvalContext != other.EvalContext // of the same group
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

// limited truncates long messages and keeps at most maxDiagnostics, preferring errors to warnings.
// A final diagnostic counts the rest.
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
	rest := tooMany.at(nil, "Not shown: %d more errors.", errors)
	switch {
	case errors == 0:
		rest.Severity, rest.Detail = hcl.DiagWarning, fmt.Sprintf("Not shown: %d more warnings.", warnings)
	case warnings > 0:
		rest.Detail = fmt.Sprintf("Not shown: %d more errors and %d warnings.", errors, warnings)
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
