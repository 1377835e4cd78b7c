package schema

import (
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/spelling"
)

// Scope holds the names that an expression can refer to.
type Scope struct {
	Ctx    *hcl.EvalContext
	vars   []string // declared variables, sorted
	locals []string // declared locals, sorted
	group  string   // in a host group, the name of its iteration variable: "count" or "each"; otherwise ""
}

// instance returns the scope for one host of a host group. It adds the variable "count" or "each"
// with the given value.
func (sc Scope) instance(group string, value cty.Value) Scope {
	inner := sc
	inner.group = group
	inner.Ctx = sc.Ctx.NewChild()
	inner.Ctx.Variables = map[string]cty.Value{group: value}
	return inner
}

// Eval evaluates an expression. It checks references first, so that each unknown name gets a
// suggestion. If ok is false, an error was reported.
func (d *Decoder) Eval(expr hclsyntax.Expression, sc Scope) (v cty.Value, ok bool) {
	if !d.references(expr, sc) {
		return cty.DynamicVal, false
	}
	v, diags := expr.Value(sc.Ctx)
	d.Diags = append(d.Diags, diags...)
	if diags.HasErrors() {
		return cty.DynamicVal, false
	}
	if diag := tooLarge(v, expr.Range()); diag != nil {
		d.Report(diag)
		return cty.DynamicVal, false
	}
	v, _ = v.UnmarkDeep()
	return v, true
}

// Limits on the result of an expression. The size of a value is the total length of its strings,
// plus 64 bytes for each element.
const (
	maxValue    = 16 << 20
	maxElements = 16384 // long lists are slow to convert, because the types of all their elements are compared
	maxNesting  = 200
)

// tooLarge returns an error if a value exceeds the size limits. The check runs before other
// expressions can use the value. Otherwise, a short chain of local values that each double the
// previous one could exhaust memory.
func tooLarge(v cty.Value, at hcl.Range) *problem.Problem {
	if left := maxValue; fits(v, &left, 0) {
		return nil
	}
	return problem.TooMuch.At(&at, "The result has more than %d MiB, more than %d elements in a list, or more than %d levels of nesting.", maxValue>>20, maxElements, maxNesting)
}

// fits reports whether a value is within the size limits. It subtracts the value's
// size from the remaining budget in *left, and stops as soon as the budget is negative. Stopping
// early matters: a value can contain the same element many times, so visiting all of it could take
// very long even if it uses little memory.
func fits(v cty.Value, left *int, depth int) bool {
	*left -= 64
	if *left < 0 || depth > maxNesting {
		return false
	}
	v, _ = v.Unmark()
	if !v.IsKnown() || v.IsNull() {
		return true
	}
	switch t := v.Type(); {
	case t == cty.String:
		*left -= len(v.AsString())
	case t == cty.Number:
		exponent := v.AsBigFloat().MantExp(nil)
		*left -= max(exponent, -exponent) / 3 // approximate number of decimal digits
	case v.CanIterateElements():
		if v.LengthInt() > maxElements {
			return false
		}
		for it := v.ElementIterator(); it.Next(); {
			key, element := it.Element()
			if key.Type() == cty.String {
				*left -= len(key.AsString())
			}
			if !fits(element, left, depth+1) {
				return false
			}
		}
	}
	return *left >= 0
}

// references reports an error for each unknown variable, local value or function in
// the expression. It returns true if there is none.
func (d *Decoder) references(expr hclsyntax.Expression, sc Scope) bool {
	ok := true
	for _, t := range expr.Variables() {
		if diag := unknownIn(t, sc); diag != nil {
			d.Report(diag)
			ok = false
		}
	}
	_ = hclsyntax.VisitAll(expr, func(node hclsyntax.Node) hcl.Diagnostics {
		if call, isCall := node.(*hclsyntax.FunctionCallExpr); isCall && !slices.Contains(d.FunctionNames, call.Name) {
			d.Report(problem.UnknownFunction.At(call.NameRange.Ptr(), "There is no function %q.", call.Name).Suggest(call.Name, d.FunctionNames))
			ok = false
		}
		return nil
	})
	return ok
}

func unknownIn(t hcl.Traversal, sc Scope) *problem.Problem {
	if t.IsRelative() || len(t) == 0 {
		return nil
	}
	rng := t.SourceRange()
	root := t.RootName()
	member := ""
	if len(t) > 1 {
		if step, ok := t[1].(hcl.TraverseAttr); ok {
			member = step.Name
		}
	}
	missing := func(what, how string, known []string) *problem.Problem {
		diag := problem.UnknownReference.At(&rng, "There is no %s %q.", what, member)
		if near := spelling.Nearest(member, known); near != "" {
			return diag.Advise("Did you mean %s.%s?", root, near)
		}
		return diag.Advise(how, member)
	}
	switch root {
	case "var":
		if member != "" && !slices.Contains(sc.vars, member) {
			return missing("variable", "Declare it: variable %q { default = … }", sc.vars)
		}
		return nil
	case "local":
		if member != "" && !slices.Contains(sc.locals, member) {
			return missing("local value", "Declare it: locals { %s = … }", sc.locals)
		}
		return nil
	case "count", "each":
		names := map[string][]string{"count": {"index"}, "each": {"key", "value"}}[root]
		if sc.group != root {
			use := map[string]string{"count": "count = NUMBER", "each": "for_each = …"}[root]
			return problem.UnknownReference.At(&rng, "%s is available only in a host block with %s.", root, use).
				Advise("Add %s to the host block.", use)
		}
		if len(t) < 2 || !slices.Contains(names, member) {
			return problem.UnknownReference.At(&rng, "%s has no %q.", root, member).Advise("Use %s.%s.", root, strings.Join(names, " or "+root+"."))
		}
		return nil
	}
	diag := problem.UnknownReference.At(&rng, "%q is not something an expression can refer to.", root)
	if len(t) == 1 {
		return diag.Advise("If it is text, put it in quotes: %q.", root)
	}
	diag.Advise("Expressions may use var.NAME, local.NAME and, in host groups, count.index, each.key and each.value.")
	return diag.Suggest(root, []string{"var", "local", "count", "each"})
}
