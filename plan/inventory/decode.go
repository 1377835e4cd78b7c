package inventory

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/spelling"
)

// decoder holds the state of one Load.
type decoder struct {
	env   env
	read  func(path string) ([]byte, error)
	files map[string]*hcl.File
	diags hcl.Diagnostics
	now   time.Time // see Options.Now
	// The field locked holds the content of the lock file, or nil if that file is unreadable. Some
	// default versions depend on the lock file.
	locked *Lock
	// givenUnknown is true if a variables file could not be read or parsed.
	givenUnknown bool

	// The keys of both maps are pointers to decoded struct fields. d.src holds the position at
	// which the inventory sets a field. d.bad marks the fields for which an error was already
	// reported. Checks that involve several fields skip the marked ones, so that each problem is
	// reported once.
	src map[any]origin
	bad map[any]bool
	// headers holds the source range of each block's header. The key is a pointer to the struct
	// that the block was decoded into.
	headers map[any]hcl.Range
	// functionNames lists the functions that expressions may call, in the order of the reference
	// documentation. The list is empty while a lock file is decoded.
	functionNames []string
	// forKubernetes holds errors about missing attributes that only Kubernetes needs. The errors
	// are dropped if the inventory turns out to have no Kubernetes cluster.
	forKubernetes []*problem
	// hostsUnknown is true if a host block could not be expanded into its hosts, so that the list
	// of hosts is incomplete. Checks that count or look up hosts are then skipped, because they
	// would report false errors.
	hostsUnknown bool
}

// origin is the position of an attribute or label in the source file, together with its expression.
type origin struct {
	rng  hcl.Range
	expr hclsyntax.Expression // nil for labels
	ctx  *hcl.EvalContext
}

// The method `at` returns the source range of the attribute's value. If map keys or list indices
// are given, it returns the range of that nested element.
func (o origin) at(path ...any) *hcl.Range {
	rng := o.rng
	if o.expr != nil {
		rng = rangeAt(o.expr, o.ctx, path)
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

func (d *decoder) report(problems ...*problem) {
	for _, p := range problems {
		d.diags = append(d.diags, &p.Diagnostic)
	}
}

// The method place returns a field's source position, such as "lab.hcl:12", or "" if the field is
// unset.
func (d *decoder) place(ptr any) string {
	if o, ok := d.src[ptr]; ok {
		return place(o.rng)
	}
	return ""
}

func place(rng hcl.Range) string {
	return fmt.Sprintf("%s:%d", rng.Filename, rng.Start.Line)
}

// The method good reports whether no error has been reported for any of the given fields. Each
// argument is a pointer to a decoded field.
func (d *decoder) good(ptrs ...any) bool {
	return !slices.ContainsFunc(ptrs, func(ptr any) bool { return d.bad[ptr] })
}

func (d *decoder) isSet(ptr any) bool {
	_, ok := d.src[ptr]
	return ok
}

// The method body decodes the attributes and nested blocks of one HCL block into the struct that
// target points to.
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
	if redact.IsSecretName(attr.Name) {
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

// The method `instead` returns a hint for an attribute or block name that is not valid in b, or ""
// if there is no hint.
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

// nestedBlocks decodes the blocks inside an HCL body. b is the schema of the enclosing block.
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

// The method labels checks that a block has the number of labels that its type requires.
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
		d.bad[ptr] = true // an error was already reported for this expression or for a value that it uses
		return
	}
	d.store(a.kind, v, ptr)
}

// The method store converts v to the attribute type k, validates it, and writes it to the field
// that ptr points to. If v is invalid, it reports the errors and marks the field in d.bad.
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
			f.secret() // hide the source line in every error, because they may all be on the line with the secret
		}
		fail(f)
	}
}

// wrongTypeProblem returns the error for a value that can't be converted to the attribute type k.
// For a list or map, the error points to the first element with the wrong type.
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

// mismatch returns the first element of a list or map that can't be converted to the wanted type.
// It also returns the element's index or key, in the form that rangeAt expects.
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

// The method defaults fills in each attribute that has a fixed default and that the inventory does
// not set. It also processes nested blocks.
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
