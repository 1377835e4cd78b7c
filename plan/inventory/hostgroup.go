package inventory

import (
	"strconv"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// member is one host of a host block, after count or for_each is expanded.
type member struct {
	suffix string // the index or key that is appended to the host's name; "" without count and for_each
	scope  scope
	origin origin // the source of the host's name
}

// maxGroup is the maximum number of hosts that one count or for_each may create.
const maxGroup = 10000

// The method members expands a host block by its count or for_each attribute. A block with neither
// yields one host. The second result is false if an error was reported.
func (d *decoder) members(blk *hclsyntax.Block, sc scope) (members []member, ok bool) {
	count, forEach := blk.Body.Attributes["count"], blk.Body.Attributes["for_each"]
	single := []member{{scope: sc, origin: origin{rng: blk.LabelRanges[0]}}}
	switch {
	case count != nil && forEach != nil:
		d.report(conflictingAttributes.at(forEach.Range().Ptr(), "for_each and count can't be combined; count is set at %s.", place(count.Range())))
		return nil, false
	case count != nil:
		v, ok := d.eval(count.Expr, sc)
		if !ok || !v.IsKnown() {
			return nil, false
		}
		if v.IsNull() {
			return single, true
		}
		n, f := groupSize(v)
		if f != nil {
			d.report(f.at(count.Expr.Range().Ptr()))
			return nil, false
		}
		for i := range n {
			index := cty.ObjectVal(map[string]cty.Value{"index": cty.NumberIntVal(i)})
			inner := sc.instance("count", index)
			members = append(members, member{strconv.FormatInt(i, 10), inner, origin{count.Expr.Range(), count.Expr, inner.ctx}})
		}
		return members, true
	case forEach != nil:
		v, ok := d.eval(forEach.Expr, sc)
		if !ok || !v.IsKnown() {
			return nil, false
		}
		if v.IsNull() {
			return single, true
		}
		return d.eachMember(forEach, v, sc)
	}
	return single, true
}

func groupSize(v cty.Value) (int64, *problem) {
	if v.Type() != cty.Number {
		return 0, problemf(invalidGroup, "count is %s, not a number.", typeName(v.Type()))
	}
	n, f := wholeNumber(v, 0, maxGroup)
	if f != nil {
		return 0, problemf(invalidGroup, "count is %s, not a whole number from 0 to %d.", v.AsBigFloat().Text('g', 10), maxGroup)
	}
	return n, nil
}

func (d *decoder) eachMember(forEach *hclsyntax.Attribute, v cty.Value, sc scope) ([]member, bool) {
	t := v.Type()
	keyed := t.IsMapType() || t.IsObjectType()
	if !keyed && !t.IsSetType() && !t.IsListType() && !t.IsTupleType() {
		d.report(invalidGroup.at(forEach.Expr.Range().Ptr(), "for_each is %s, not a map, set or list.", typeName(t)))
		return nil, false
	}
	if v.LengthInt() > maxGroup {
		d.report(invalidGroup.at(forEach.Expr.Range().Ptr(), "for_each has %d elements; at most %d are allowed.", v.LengthInt(), maxGroup))
		return nil, false
	}
	var members []member
	for it := v.ElementIterator(); it.Next(); {
		key, value := it.Element()
		if !keyed {
			key = value
		}
		if !key.IsKnown() {
			return nil, false
		}
		if key.IsNull() || key.Type() != cty.String {
			d.report(invalidGroup.at(forEach.Expr.Range().Ptr(), "for_each has an element that is %s, not text.", typeName(key.Type())))
			return nil, false
		}
		inner := sc.instance("each", cty.ObjectVal(map[string]cty.Value{"key": key, "value": value}))
		members = append(members, member{key.AsString(), inner, origin{forEach.Expr.Range(), forEach.Expr, inner.ctx}})
	}
	return members, true
}
