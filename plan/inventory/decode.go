package inventory

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/kinstall/kinstall/plan/spelling"
)

// decoder holds the state of one Load.
type decoder struct {
	env   env
	read  func(path string) ([]byte, error)
	files map[string]*hcl.File
	diags hcl.Diagnostics
	// givenUnknown is true if a variables file could not be read.
	givenUnknown bool

	// Both maps are keyed by a pointer to a field. The map src holds the field's source position.
	// The map bad marks the fields whose error was already reported. Cross-field rules skip those
	// fields, so that each problem is reported once.
	src map[any]origin
	bad map[any]bool
	// headers holds the source range of each block's header, by the block's target struct.
	headers map[any]hcl.Range
	// functionNames are the functions that expressions may call, in the order of the reference. A
	// lock file has none.
	functionNames []string
	// forKubernetes holds errors about missing attributes. They are reported only if the inventory
	// has Kubernetes.
	forKubernetes []*problem
	// hostsUnknown is true if a host block could not be expanded. Rules that count or look up hosts
	// are then skipped, because they would mislead.
	hostsUnknown bool
}

// origin is the place of an attribute or label in the source.
type origin struct {
	rng  hcl.Range
	expr hclsyntax.Expression // nil for labels
	ctx  *hcl.EvalContext
}

// at returns the range of an element inside the value.
func (o origin) at(path ...any) *hcl.Range {
	rng := o.rng
	if o.expr != nil {
		rng = rangeAt(o.expr, o.ctx, path)
	}
	return &rng
}

// rangeAt returns the range of the element at path. It descends only into object and list literals,
// and otherwise returns the range of the enclosing expression.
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

func (d *decoder) report(problems ...*problem) {
	for _, p := range problems {
		d.diags = append(d.diags, &p.Diagnostic)
	}
}

// place returns a field's source position, such as "lab.hcl:12", or "" if the field is unset.
func (d *decoder) place(ptr any) string {
	if o, ok := d.src[ptr]; ok {
		return place(o.rng)
	}
	return ""
}

func place(rng hcl.Range) string {
	return fmt.Sprintf("%s:%d", rng.Filename, rng.Start.Line)
}

// good reports whether all of the fields hold a valid value or a default.
func (d *decoder) good(ptrs ...any) bool {
	return !slices.ContainsFunc(ptrs, func(ptr any) bool { return d.bad[ptr] })
}

func (d *decoder) isSet(ptr any) bool {
	_, ok := d.src[ptr]
	return ok
}

// body fills target from the attributes and nested blocks of one block.
func (d *decoder) body(b *block, body *hclsyntax.Body, header hcl.Range, target any, sc scope) {
	misspelt := make(map[string]bool)
	for _, name := range sourceOrder(body.Attributes) {
		a, ok := b.attrOf(name, target)
		if !ok {
			d.report(unknownAttributeIn(b, body.Attributes[name]))
			misspelt[spelling.Nearest(name, b.attrNames())] = true
			continue
		}
		if !a.meta {
			d.attribute(b, a, body.Attributes[name], target, sc)
		}
	}
	d.nestedBlocks(b, body, target, sc)
	for _, a := range b.attrs {
		if a.meta || !a.required && !misspelt[a.name] || !b.has(a, target) {
			continue
		}
		if ptr := a.at(target); !d.isSet(ptr) && !d.bad[ptr] {
			d.bad[ptr] = true
			if misspelt[a.name] {
				continue // the misspelled attribute is already reported
			}
			diag := missingAttribute.at(header.Ptr(), "The block %s needs the attribute %q: %s", b.name, a.name, a.doc).
				advise("Add it, like: %s = %s", a.name, a.shown())
			if a.kubernetes {
				d.forKubernetes = append(d.forKubernetes, diag)
			} else {
				d.report(diag)
			}
		}
	}
}

// sourceOrder returns the attribute names in file order.
func sourceOrder(attrs hclsyntax.Attributes) []string {
	return slices.SortedFunc(maps.Keys(attrs), func(a, b string) int {
		return attrs[a].NameRange.Start.Byte - attrs[b].NameRange.Start.Byte
	})
}

func unknownAttributeIn(b *block, attr *hclsyntax.Attribute) *problem {
	p := unknownAttribute.at(attr.NameRange.Ptr(), "There is no attribute %q %s.", attr.Name, b.where())
	if secretName.MatchString(attr.Name) {
		p.secret()
	}
	if nested := b.nested(attr.Name); nested != nil {
		return p.advise("%q is a block: write %s { … } without the equals sign.", attr.Name, nested.form())
	}
	if say := b.instead(attr.Name); say != "" {
		return p.advise("%s", say)
	}
	if len(b.attrs) > 0 {
		p.advise("Valid attributes: %s.", strings.Join(b.attrNames(), ", "))
	}
	return p
}

func unknownBlockIn(b *block, blk *hclsyntax.Block) *problem {
	p := unknownBlock.at(blk.TypeRange.Ptr(), "There is no block %q %s.", blk.Type, b.where())
	p.Context = blk.DefRange().Ptr()
	if _, ok := b.attr(blk.Type); ok {
		return p.advise("%q is an attribute: write %s = { … } with an equals sign.", blk.Type, blk.Type)
	}
	if say := b.instead(blk.Type); say != "" {
		return p.advise("%s", say)
	}
	if len(b.blocks) > 0 {
		p.advise("Valid blocks: %s.", strings.Join(b.blockNames(), ", "))
	}
	return p
}

// instead returns a hint for an attribute or block name that is not valid in b, or "" if there is
// no hint.
func (b *block) instead(name string) string {
	if say := otherName(name, b); say != "" {
		return say
	}
	near := spelling.Nearest(name, slices.Concat(b.attrNames(), b.blockNames()))
	if nested := b.nested(near); nested != nil {
		return fmt.Sprintf("Did you mean the block %s?", nested.form())
	}
	if near != "" {
		return fmt.Sprintf("Did you mean %q?", near)
	}
	return elsewhere(name, b)
}

// nestedBlocks decodes the blocks inside body by the schema of b.
func (d *decoder) nestedBlocks(b *block, body *hclsyntax.Body, target any, sc scope) {
	first := make(map[string]*hclsyntax.Block)
	for _, blk := range body.Blocks {
		n := b.nested(blk.Type)
		if n == nil {
			d.report(unknownBlockIn(b, blk))
			continue
		}
		labelled := d.labels(n, blk)
		key := n.name
		if n.unique && labelled {
			key = fmt.Sprintf("%s %q", n.name, blk.Labels[0])
		}
		if other := first[key]; other != nil && (!n.many || n.unique && labelled) {
			d.report(duplicateBlock.at(blk.DefRange().Ptr(), "A block %s already exists at %s.", key, place(other.DefRange())))
			if !n.many {
				continue
			}
		}
		first[key] = blk
		if n.apart {
			continue
		}
		inner := n.add(target)
		d.headers[inner] = blk.DefRange()
		if n.label != nil {
			ptr := n.labelOf(inner)
			if labelled {
				d.src[ptr] = origin{rng: blk.LabelRanges[0]}
				d.store(n.label.kind, cty.StringVal(blk.Labels[0]), ptr)
			} else {
				d.bad[ptr] = true
			}
		}
		d.body(n, blk.Body, blk.DefRange(), inner, sc)
	}
	for _, n := range b.blocks {
		if n.required && first[n.name] == nil && !n.many {
			missing := n.add(target)
			d.bad[missing] = true
			for _, a := range n.attrs {
				if a.required {
					d.bad[a.at(missing)] = true
				}
			}
			rng := body.MissingItemRange()
			if b.name == "" {
				rng = startOf(rng.Filename)
			}
			d.report(missingBlock.at(&rng, "The inventory needs a block %s.", n.form()).advise("Add one, like:\n%s", n.example))
		}
	}
}

func startOf(filename string) hcl.Range {
	return hcl.Range{Filename: filename, Start: hcl.InitialPos, End: hcl.InitialPos}
}

// labels checks that a block has the number of labels that its type requires.
func (d *decoder) labels(n *block, blk *hclsyntax.Block) bool {
	want := 0
	if n.label != nil {
		want = 1
	}
	if len(blk.Labels) == want {
		return true
	}
	if want == 0 {
		diag := wrongLabels.at(blk.LabelRanges[0].Ptr(), "The block %s takes no name.", n.name)
		d.report(diag.advise("Write: %s { … }", n.name))
		return false
	}
	subject, found := blk.DefRange(), "it has none"
	if len(blk.Labels) > want {
		subject, found = blk.LabelRanges[1], fmt.Sprintf("it has %d", len(blk.Labels))
	}
	diag := wrongLabels.at(&subject, "The block %s takes one name in quotes; %s.", n.name, found)
	d.report(diag.advise("Write: %s { … }", n.form()))
	return false
}

func (d *decoder) attribute(b *block, a attr, at *hclsyntax.Attribute, target any, sc scope) {
	ptr := a.at(target)
	if a.refusal != nil {
		d.report(a.refusal.at(at.Range().Ptr()))
		return
	}
	if !b.has(a, target) {
		if label := b.labelOf(target); d.good(label) {
			d.report(foreignAttribute.at(at.NameRange.Ptr(), "%s is for %s %s, not for %q.", a.name, b.name, enumerate(a.labels), *label))
		}
		return
	}
	if other, ok := d.src[ptr]; ok {
		d.report(conflictingAttributes.at(at.Range().Ptr(), "%s duplicates the setting at %s.", a.name, place(other.rng)))
		return
	}
	v, ok := d.eval(at.Expr, sc)
	if ok && v.IsKnown() && v.IsNull() {
		return // null means unset
	}
	d.src[ptr] = origin{rng: at.Expr.Range(), expr: at.Expr, ctx: sc.ctx}
	if !ok || !v.IsWhollyKnown() {
		d.bad[ptr] = true // the error is already reported, for this expression or for a value that it refers to
		return
	}
	d.store(a.kind, v, ptr)
}

// store converts and validates a value by its kind, and sets the field.
func (d *decoder) store(k kind, v cty.Value, ptr any) {
	o := d.src[ptr]
	fail := func(f *problem) {
		d.bad[ptr] = true
		if f = f.at(o.at(f.path...)); !adviceOf(&f.Diagnostic).HideSource {
			f.from(o)
		}
		d.report(f)
	}
	v, _ = v.UnmarkDeep()
	converted, err := convert.Convert(v, k.want)
	if err != nil || !converted.IsWhollyKnown() {
		fail(wrongTypeProblem(k, v))
		return
	}
	problems := k.set(d.env, converted, ptr)
	secret := slices.ContainsFunc(problems, func(f *problem) bool { return adviceOf(&f.Diagnostic).HideSource })
	for _, f := range problems {
		if secret {
			f.secret() // the secret may be on the same source line
		}
		fail(f)
	}
}

// wrongTypeProblem finds the part of v that does not convert.
func wrongTypeProblem(k kind, v cty.Value) *problem {
	var path []any
	found, want := v, k.want
	for want.IsCollectionType() && !found.IsNull() && found.CanIterateElements() &&
		(want.IsMapType() == (found.Type().IsMapType() || found.Type().IsObjectType())) {
		key, element, ok := mismatch(found, want.ElementType())
		if !ok {
			break
		}
		path, found, want = append(path, key), element, want.ElementType()
	}
	var f *problem
	if want.IsPrimitiveType() && !found.IsNull() && found.Type() == cty.String {
		f = problemf(wrongType, "%s is not %s.", quote(found.AsString()), typeName(want))
	} else {
		f = problemf(wrongType, "Found %s, expected %s (%s).", typeName(found.Type()), typeName(want), k.name)
		if len(path) > 0 {
			f.Detail = fmt.Sprintf("Found %s in a %s, expected %s.", typeName(found.Type()), k.name, typeName(want))
		}
	}
	f.path = path
	if want.IsListType() && found.Type().IsPrimitiveType() {
		f.advise("Put it in brackets: [ … ].")
	}
	return f
}

// mismatch returns the first element that does not convert, and its key as a path element for
// rangeAt.
func mismatch(v cty.Value, want cty.Type) (key any, element cty.Value, ok bool) {
	i := 0
	for it := v.ElementIterator(); it.Next(); i++ {
		k, element := it.Element()
		if _, err := convert.Convert(element, want); err == nil {
			continue
		}
		if k.Type() == cty.String && !v.Type().IsSetType() {
			return k.AsString(), element, true
		}
		return i, element, true
	}
	return nil, cty.NilVal, false
}

// defaults fills the fields that have a fixed default and were not written.
func (d *decoder) defaults(b *block, target any) {
	for _, a := range b.attrs {
		if a.fallback == "" || !b.has(a, target) {
			continue
		}
		if ptr := a.at(target); !d.isSet(ptr) {
			d.fallback(a, ptr)
		}
	}
	for _, n := range b.blocks {
		for _, inner := range n.written(target) {
			d.defaults(n, inner)
		}
	}
}

// fallback stores an attribute's default. Decoding a default can fail only if the home directory is
// unknown, or if this package has a bug.
func (d *decoder) fallback(a attr, ptr any) {
	expr, diags := hclsyntax.ParseExpression([]byte(a.fallback), "default", hcl.InitialPos)
	if diags.HasErrors() {
		panic(fmt.Sprintf("inventory: default of %s: %s", a.name, diags))
	}
	v, diags := expr.Value(nil)
	if diags.HasErrors() {
		panic(fmt.Sprintf("inventory: default of %s: %s", a.name, diags))
	}
	for _, f := range a.kind.set(d.env, v, ptr) {
		d.bad[ptr] = true
		f.Detail = fmt.Sprintf("The default of %s: %s", a.name, f.Detail)
		d.report(f)
	}
}

func copyField(dst, src any) {
	reflect.ValueOf(dst).Elem().Set(reflect.ValueOf(src).Elem())
}
