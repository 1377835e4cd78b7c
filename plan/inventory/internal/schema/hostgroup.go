package schema

import (
	"strconv"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// Member is one host of a host block, after count or for_each is expanded.
type Member struct {
	Suffix string // the index or key that is appended to the host's name; "" without count and for_each
	Scope  Scope
	Origin problem.Origin // the source of the host's name
}

// maxGroup is the maximum number of hosts that one count or for_each may create.
const maxGroup = 10000

// Members expands a host block by its count or for_each attribute. A block with neither
// yields one host. The second result is false if an error was reported.
func (d *Decoder) Members(blk *hclsyntax.Block, sc Scope) (members []Member, ok bool) {
	count, forEach := blk.Body.Attributes["count"], blk.Body.Attributes["for_each"]
	single := []Member{{Scope: sc, Origin: problem.Origin{Range: blk.LabelRanges[0]}}}
	switch {
	case count != nil && forEach != nil:
		d.Report(problem.ConflictingAttributes.At(forEach.Range().Ptr(), "for_each and count can't be combined; count is set at %s.", Place(count.Range())))
		return nil, false
	case count != nil:
		v, ok := d.Eval(count.Expr, sc)
		if !ok || !v.IsKnown() {
			return nil, false
		}
		if v.IsNull() {
			return single, true
		}
		n, f := groupSize(v)
		if f != nil {
			d.Report(f.At(count.Expr.Range().Ptr()))
			return nil, false
		}
		for i := range n {
			index := cty.ObjectVal(map[string]cty.Value{"index": cty.NumberIntVal(i)})
			inner := sc.instance("count", index)
			members = append(members, Member{strconv.FormatInt(i, 10), inner, problem.Origin{Range: count.Expr.Range(), Expr: count.Expr, Ctx: inner.Ctx}})
		}
		return members, true
	case forEach != nil:
		v, ok := d.Eval(forEach.Expr, sc)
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

func groupSize(v cty.Value) (int64, *problem.Problem) {
	if v.Type() != cty.Number {
		return 0, problem.InvalidGroup.New("count is %s, not a number.", problem.TypeName(v.Type()))
	}
	n, f := WholeNumber(v, 0, maxGroup)
	if f != nil {
		return 0, problem.InvalidGroup.New("count is %s, not a whole number from 0 to %d.", v.AsBigFloat().Text('g', 10), maxGroup)
	}
	return n, nil
}

func (d *Decoder) eachMember(forEach *hclsyntax.Attribute, v cty.Value, sc Scope) ([]Member, bool) {
	t := v.Type()
	keyed := t.IsMapType() || t.IsObjectType()
	if !keyed && !t.IsSetType() && !t.IsListType() && !t.IsTupleType() {
		d.Report(problem.InvalidGroup.At(forEach.Expr.Range().Ptr(), "for_each is %s, not a map, set or list.", problem.TypeName(t)))
		return nil, false
	}
	if v.LengthInt() > maxGroup {
		d.Report(problem.InvalidGroup.At(forEach.Expr.Range().Ptr(), "for_each has %d elements; at most %d are allowed.", v.LengthInt(), maxGroup))
		return nil, false
	}
	var members []Member
	for it := v.ElementIterator(); it.Next(); {
		key, value := it.Element()
		if !keyed {
			key = value
		}
		if !key.IsKnown() {
			return nil, false
		}
		if key.IsNull() || key.Type() != cty.String {
			d.Report(problem.InvalidGroup.At(forEach.Expr.Range().Ptr(), "for_each has an element that is %s, not text.", problem.TypeName(key.Type())))
			return nil, false
		}
		inner := sc.instance("each", cty.ObjectVal(map[string]cty.Value{"key": key, "value": value}))
		members = append(members, Member{key.AsString(), inner, problem.Origin{Range: forEach.Expr.Range(), Expr: forEach.Expr, Ctx: inner.Ctx}})
	}
	return members, true
}
