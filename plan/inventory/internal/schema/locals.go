package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// LocalsBlock returns the schema of a `locals` block.
func LocalsBlock() *Block {
	return &Block{
		Name:    "locals",
		Doc:     "Named values, which you refer to as local.NAME. They can use variables and each other, in any order. Several locals blocks are merged.",
		Many:    true,
		Apart:   true,
		Example: "locals {\n  net     = \"10.27.0.0/16\"\n  workers = cidrsubnet(local.net, 8, 53)\n}",
	}
}

// locals evaluates local values in the order of their dependencies and adds
// them to the scope.
func (d *Decoder) locals(body *hclsyntax.Body, sc *Scope) {
	exprs := make(map[string]*hclsyntax.Attribute)
	schema := LocalsBlock()
	var order []string
	for _, blk := range body.Blocks {
		if blk.Type != "locals" {
			continue
		}
		for _, inner := range blk.Body.Blocks {
			d.Report(d.unknownBlockIn(schema, inner))
		}
		for _, name := range SourceOrder(blk.Body.Attributes) {
			a := blk.Body.Attributes[name]
			if other := exprs[name]; other != nil {
				d.Report(problem.DuplicateDeclaration.At(a.NameRange.Ptr(), "The local value %q is already declared at %s.", name, Place(other.NameRange)))
				continue
			}
			exprs[name] = a
			order = append(order, name)
		}
	}
	sc.locals = slices.Sorted(maps.Keys(exprs))
	l := &localValues{decoder: d, scope: sc, exprs: exprs, values: make(map[string]cty.Value)}
	for _, name := range order {
		l.value(name, nil)
	}
	sc.Ctx.Variables["local"] = cty.ObjectVal(l.values)
}

// localValues holds the state for evaluating the locals blocks. Each local value is evaluated after
// the local values that it refers to.
type localValues struct {
	decoder *Decoder
	scope   *Scope
	exprs   map[string]*hclsyntax.Attribute
	values  map[string]cty.Value
}

// maxLocalChain limits the length of a dependency chain of locals, and thus the recursion depth.
const maxLocalChain = 1000

// value evaluates the named local value. The second argument lists the local values that
// are waiting for this result, so that a cycle can be detected.
func (l *localValues) value(name string, trail []string) {
	if _, done := l.values[name]; done {
		return
	}
	a := l.exprs[name]
	if i := slices.Index(trail, name); i >= 0 || len(trail) > maxLocalChain {
		circle := append(slices.Clone(trail[max(0, i):]), name)
		l.values[name] = cty.DynamicVal
		l.decoder.Report(problem.LocalCycle.At(a.Range().Ptr(), "The local value %q depends on itself: %s.", name, strings.Join(circle, " → ")))
		return
	}
	trail = append(trail, name)
	own := make(map[string]cty.Value)
	for _, t := range a.Expr.Variables() {
		if t.RootName() != "local" {
			continue
		}
		needed := l.scope.locals // `local` without an attribute name refers to all local values
		if len(t) > 1 {
			if step, ok := t[1].(hcl.TraverseAttr); ok {
				needed = []string{step.Name}
			}
		}
		for _, n := range needed {
			if l.exprs[n] != nil {
				l.value(n, trail)
				own[n] = l.values[n]
			}
		}
	}
	if _, done := l.values[name]; done {
		return // this value is part of a cycle, and a nested call has already reported the error
	}
	inner := *l.scope
	inner.Ctx = l.scope.Ctx.NewChild()
	inner.Ctx.Variables = map[string]cty.Value{"local": cty.ObjectVal(own)}
	v, ok := l.decoder.Eval(a.Expr, inner)
	if !ok {
		v = cty.DynamicVal
	}
	l.values[name] = v
}
