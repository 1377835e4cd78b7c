// Package problem defines the errors and warnings about an inventory, and prints them.
package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/spelling"
)

// Class is one type of error or warning. Every diagnostic of this package belongs to a
// class.
type Class struct {
	Severity hcl.DiagnosticSeverity
	Summary  string
	Meaning  string // explanation of the class in the reference documentation
	Hint     string // the default hint; advise replaces it with a specific one
}

// Classes lists all classes of errors and warnings, in the order of the reference
// documentation.
var Classes []*Class

// NewClass returns a class, and adds it to Classes.
func NewClass(severity hcl.DiagnosticSeverity, summary, meaning, hint string) *Class {
	c := &Class{severity, summary, meaning, hint}
	Classes = append(Classes, c)
	return c
}

// Problem is an error or warning about the inventory. Functions that validate a single value return
// problems without a source range, and the decoder adds the range later. If the value is a list or
// map, Path holds the keys and indices that lead to the invalid element.
type Problem struct {
	hcl.Diagnostic
	Path []any
}

// At returns a problem of this class at the given source range, which may be nil. The
// formatted text becomes the detail, and should say what was found and what was expected.
func (c *Class) At(subject *hcl.Range, format string, args ...any) *Problem {
	return &Problem{Diagnostic: hcl.Diagnostic{
		Severity: c.Severity,
		Summary:  c.Summary,
		Detail:   fmt.Sprintf(format, args...),
		Subject:  subject,
		Extra:    &Advice{Hint: c.Hint},
	}}
}

// New returns a problem of this class without a source range.
func (c *Class) New(format string, args ...any) *Problem {
	return c.At(nil, format, args...)
}

// At returns a copy of the problem that points to the given source range.
func (p *Problem) At(subject *hcl.Range) *Problem {
	located := *p
	located.Subject = subject
	return &located
}

// From attaches the attribute's expression to the problem, so that the printed message
// shows the values of the variables in it. In a host group, a value such as count.index shows which
// host has the problem.
func (p *Problem) From(o Origin) *Problem {
	if o.Expr != nil {
		p.Expression, p.EvalContext = o.Expr, o.Ctx
	}
	return p
}

// Advise replaces the class's default hint.
func (p *Problem) Advise(format string, args ...any) *Problem {
	p.Extra = &Advice{Hint: fmt.Sprintf(format, args...), HideSource: AdviceOf(&p.Diagnostic).HideSource}
	return p
}

// Suggest sets a "Did you mean" hint if the given word is spelled like one of the known words.
func (p *Problem) Suggest(word string, known []string) *Problem {
	if near := spelling.Nearest(word, known); near != "" {
		p.Advise("Did you mean %q?", near)
	}
	return p
}

// Secret marks the problem's source line as sensitive, so that the line is not printed.
func (p *Problem) Secret() *Problem {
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
func Hint(diag *hcl.Diagnostic) string { return AdviceOf(diag).Hint }

// Count returns the number of errors and warnings, including omitted ones.
func Count(diags hcl.Diagnostics) (errors, warnings int) {
	for _, diag := range diags {
		switch advice := AdviceOf(diag); {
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

// AdviceOf returns a diagnostic's Advice. Diagnostics from the HCL library have none, so it returns
// the zero value for them.
func AdviceOf(diag *hcl.Diagnostic) Advice {
	if advice, ok := diag.Extra.(*Advice); ok && advice != nil {
		return *advice
	}
	return Advice{}
}

// MaxDiagnostics is the number of diagnostics that are shown. The rest are only counted.
const MaxDiagnostics = 50

// Sorted sorts the diagnostics by source position, with the inventory file first. It
// merges duplicates at the same position, because an error in a host group is reported once for
// each host.
func Sorted(diags hcl.Diagnostics, path string) hcl.Diagnostics {
	subject := func(diag *hcl.Diagnostic) hcl.Range {
		switch {
		case diag.Subject == nil:
			return hcl.Range{}
		case diag.Subject.Filename == path:
			return hcl.Range{Filename: " ", Start: diag.Subject.Start, End: diag.Subject.End} // the file name " " sorts before all real file names
		}
		return *diag.Subject
	}
	slices.SortStableFunc(diags, func(a, b *hcl.Diagnostic) int {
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
	for _, diag := range diags {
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
	return limited(folded)
}

// limited shortens long messages and keeps at most MaxDiagnostics diagnostics,
// dropping warnings before errors. If it drops any, it appends a diagnostic that says how many.
func limited(diags hcl.Diagnostics) hcl.Diagnostics {
	for _, diag := range diags {
		diag.Summary, diag.Detail = Shortened(diag.Summary, 200), Shortened(diag.Detail, 2000)
		if advice, ok := diag.Extra.(*Advice); ok {
			advice.Hint = Shortened(advice.Hint, 2000)
		}
	}
	if len(diags) <= MaxDiagnostics {
		return diags
	}
	errors, warnings := Count(diags)
	room := map[hcl.DiagnosticSeverity]int{hcl.DiagError: MaxDiagnostics, hcl.DiagWarning: max(MaxDiagnostics-errors, 0)}
	errors, warnings = max(errors-room[hcl.DiagError], 0), max(warnings-room[hcl.DiagWarning], 0)
	diags = slices.DeleteFunc(diags, func(diag *hcl.Diagnostic) bool {
		room[diag.Severity]--
		return room[diag.Severity] < 0
	})
	rest := tooMany.At(nil, "Not shown: %s.", english.Count(errors, "more error"))
	switch {
	case errors == 0:
		rest.Severity, rest.Detail = hcl.DiagWarning, fmt.Sprintf("Not shown: %s.", english.Count(warnings, "more warning"))
	case warnings > 0:
		rest.Detail = fmt.Sprintf("Not shown: %s and %s.", english.Count(errors, "more error"), english.Count(warnings, "warning"))
	}
	rest.Extra = &Advice{Hint: tooMany.Hint, MoreErrors: errors, MoreWarnings: warnings}
	return append(diags, &rest.Diagnostic)
}

// Shortened truncates s to limit bytes and appends an ellipsis.
func Shortened(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "…"
}

// Origin is the position of an attribute or label in the source file, together with its expression.
type Origin struct {
	Range hcl.Range
	Expr  hclsyntax.Expression // nil for labels
	Ctx   *hcl.EvalContext
}

// At returns the source range of the attribute's value. If map keys or list indices
// are given, it returns the range of that nested element.
func (o Origin) At(path ...any) *hcl.Range {
	rng := o.Range
	if o.Expr != nil {
		rng = rangeAt(o.Expr, o.Ctx, path)
	}
	return &rng
}

// rangeAt returns the source range of a nested element of an expression. The path lists the map
// keys and list indices that lead to the element. The function can look only inside object and list
// literals. At any other expression, it stops and returns that expression's range.
func rangeAt(expr hclsyntax.Expression, ctx *hcl.EvalContext, path []any) hcl.Range {
	for len(path) > 0 {
		switch e := expr.(type) {
		case *hclsyntax.ParenthesesExpr:
			expr = e.Expression
			continue
		case *hclsyntax.ObjectConsExpr:
			item := slices.IndexFunc(e.Items, func(item hclsyntax.ObjectConsItem) bool {
				key, diags := item.KeyExpr.Value(ctx)
				if diags.HasErrors() || key.IsNull() || !key.IsKnown() {
					return false
				}
				key, err := convert.Convert(key, cty.String)
				return err == nil && any(key.AsString()) == path[0]
			})
			if item < 0 {
				return expr.Range()
			}
			if len(path) == 1 {
				return hcl.RangeBetween(e.Items[item].KeyExpr.Range(), e.Items[item].ValueExpr.Range())
			}
			expr = e.Items[item].ValueExpr
		case *hclsyntax.TupleConsExpr:
			i, ok := path[0].(int)
			if !ok || i >= len(e.Exprs) {
				return expr.Range()
			}
			expr = e.Exprs[i]
		default:
			return expr.Range()
		}
		path = path[1:]
	}
	return expr.Range()
}
