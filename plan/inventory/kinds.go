package inventory

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/kinstall/kinstall/internal/english"
)

// kind is the type of an inventory attribute. It defines which HCL values are valid, and how they
// are converted to Go values. The function valueOf converts a Go value back to HCL.
type kind struct {
	name string // the type's name in the reference documentation: "list of names"
	want cty.Type
	// set validates v and stores it in the field that dst points to. v must not be unknown or null,
	// and must already have the cty type in kind.want.
	set func(e env, v cty.Value, dst any) []*problem
}

func one(f *problem) []*problem {
	if f == nil {
		return nil
	}
	return []*problem{f}
}

// valueOf converts a field back to its HCL value. It returns cty.NilVal for an unset field.
func valueOf(field any) cty.Value {
	v := reflect.ValueOf(field).Elem()
	switch {
	case v.Kind() == reflect.Bool:
		return cty.BoolVal(v.Bool())
	case v.Kind() == reflect.Slice && v.Len() == 0:
		return cty.EmptyTupleVal
	case v.Kind() == reflect.Map && v.Len() == 0:
		return cty.EmptyObjectVal
	case v.IsZero():
		return cty.NilVal
	}
	switch field := field.(type) {
	case *time.Duration:
		return cty.StringVal(durationText(*field))
	case *uint32:
		return cty.StringVal(fmt.Sprintf("%04o", *field))
	case *[]Taint:
		var texts []cty.Value
		for _, t := range *field {
			texts = append(texts, cty.StringVal(t.String()))
		}
		return cty.TupleVal(texts)
	case fmt.Stringer:
		return cty.StringVal(field.String())
	}
	text, err := json.Marshal(v.Interface())
	var value ctyjson.SimpleJSONValue
	if err == nil {
		err = value.UnmarshalJSON(text)
	}
	if err != nil {
		panic(fmt.Sprintf("inventory: %T: %v", field, err))
	}
	return value.Value
}

// The function `written` returns the attribute type for a value that the user writes as a string,
// such as a duration. The given function parses the string.
func written[T any](name string, read func(e env, s string) (T, *problem)) kind {
	return kind{
		name: name,
		want: cty.String,
		set: func(e env, v cty.Value, dst any) []*problem {
			value, f := read(e, v.AsString())
			if f == nil {
				*dst.(*T) = value
			}
			return one(f)
		},
	}
}

// The function text returns the attribute type for a string that the validator g accepts.
func text(name string, g grammar) kind {
	return written(name, func(_ env, s string) (string, *problem) { return s, g(s) })
}

func oneOf(words ...string) grammar {
	return func(s string) *problem {
		if slices.Contains(words, s) {
			return nil
		}
		f := problemf(unknownChoice, "%s is not one of %s.", quote(s), enumerate(words))
		if say := otherValue(s, words); say != "" {
			return f.advise("%s", say)
		}
		return f.suggest(s, words)
	}
}

func choice(words ...string) kind {
	return text("one of "+enumerate(words), oneOf(words...))
}

func enumerate(words []string) string {
	quoted := make([]string, 0, len(words))
	for _, w := range words {
		quoted = append(quoted, strconv.Quote(w))
	}
	return strings.Join(quoted, ", ")
}

func number(lo, hi int64) kind {
	return kind{
		name: "number",
		want: cty.Number,
		set: func(_ env, v cty.Value, dst any) []*problem {
			n, f := wholeNumber(v, lo, hi)
			if f == nil {
				*dst.(*int) = int(n)
			}
			return one(f)
		},
	}
}

func wholeNumber(v cty.Value, lo, hi int64) (int64, *problem) {
	f := v.AsBigFloat()
	if !f.IsInt() {
		return 0, problemf(outOfRange, "%s is not a whole number.", f.Text('g', 10))
	}
	n, accuracy := f.Int64()
	if accuracy != big.Exact || n < lo || n > hi {
		return 0, problemf(outOfRange, "%s is not between %d and %d.", f.Text('g', 20), lo, hi)
	}
	return n, nil
}

func port() kind { return number(1, math.MaxUint16) }

func boolean() kind {
	return kind{
		name: "bool",
		want: cty.Bool,
		set: func(_ env, v cty.Value, dst any) []*problem {
			*dst.(*bool) = v.True()
			return nil
		},
	}
}

const century = 100 * 366 * 24 * time.Hour

// duration returns the attribute type for a duration with the given minimum, which must be
// positive.
func duration(lo time.Duration) kind { return durationWithin(lo, century) }

func durationWithin(lo, most time.Duration) kind {
	return written("duration", func(_ env, s string) (time.Duration, *problem) {
		d, err := time.ParseDuration(s)
		if err != nil {
			f := problemf(invalidDuration, "%s is not a duration: expected a number with a unit (h, m, s, ms).", quote(s))
			if days, err := strconv.ParseUint(strings.TrimSuffix(s, "d"), 10, 16); err == nil && strings.HasSuffix(s, "d") {
				f.advise("There is no unit for days; %s \"%dh\".", english.Agree(int(days), "day is", "days are"), days*24)
			}
			return 0, f
		}
		switch {
		case d < lo:
			return 0, problemf(invalidDuration, "%s is too short: expected at least %s.", quote(s), durationText(lo)).advise("Write %q or more.", durationText(lo))
		case d > most:
			return 0, problemf(invalidDuration, "%s is too long: expected at most %s.", quote(s), durationText(most))
		}
		return d, nil
	})
}

// durationText formats a duration like time.Duration.String, but without trailing zero units.
func durationText(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

func prefix() kind {
	return written("network", func(_ env, s string) (netip.Prefix, *problem) { return network(s) })
}

// prefixV6 returns the attribute type for an IPv6 network in a dual-stack cluster.
func prefixV6() kind {
	return written("IPv6 network", func(_ env, s string) (netip.Prefix, *problem) {
		p, f := network(s)
		if f == nil && !p.Addr().Is6() {
			f = problemf(invalidCIDR, "%s is an IPv4 network, but this attribute needs an IPv6 network.", quote(s)).
				advise("Write it like \"fd00:10:244::/56\".")
		}
		return p, f
	})
}

func address() kind {
	return written("IP address", func(_ env, s string) (netip.Addr, *problem) {
		a, f := machineAddress(s)
		if f != nil && !a.IsValid() && isDNSName(s) {
			f.advise("Write the IP address that other hosts connect to, like \"10.27.53.32\". To use a name for SSH, add ssh { address = %s } to the host block.", quote(s))
		}
		return a, f
	})
}

func addressV6() kind {
	return written("IPv6 address", func(_ env, s string) (netip.Addr, *problem) {
		a, f := machineAddress(s)
		if f == nil && !a.Is6() {
			f = problemf(invalidAddress, "%s is an IPv4 address, but this attribute needs an IPv6 address.", quote(s)).
				advise("Write it like \"fd00:27:52::80\".")
		}
		return a, f
	})
}

// The function single returns the attribute type for one string that is stored as a list with one
// element. Shorthand attributes use it, such as key_file for key_files.
func single(name string, read func(e env, s string) (string, *problem)) kind {
	return written(name, func(e env, s string) ([]string, *problem) {
		element, f := read(e, s)
		return []string{element}, f
	})
}

// The function list returns the attribute type for a list of strings that the validator g accepts.
// If the last argument is true, the list is sorted. Otherwise it keeps the order of the file.
func list(name string, g grammar, sorted bool) kind {
	return listOf(name, sorted, func(_ env, s string) (string, *problem) { return s, g(s) })
}

// listOf returns the attribute type for a list of strings. The given function validates and
// converts each element.
func listOf(name string, sorted bool, read func(e env, s string) (string, *problem)) kind {
	return kind{
		name: "list of " + name,
		want: cty.List(cty.String),
		set: func(e env, v cty.Value, dst any) []*problem {
			problems := setList(v, dst, false, func(_ int, s string) (string, *problem) { return read(e, s) })
			if sorted {
				slices.Sort(*dst.(*[]string))
			}
			return problems
		},
	}
}

// setList converts each element of v and stores the list in dst. A duplicate element is an error,
// unless the boolean argument is true.
func setList(v cty.Value, dst any, repeats bool, convert func(int, string) (string, *problem)) []*problem {
	var problems []*problem
	var items []string
	for i, element := range v.AsValueSlice() {
		s := ""
		var f *problem
		if element.IsNull() {
			f = problemf(wrongType, "The element is null.")
		} else if s, f = convert(i, element.AsString()); f == nil && !repeats && slices.Contains(items, s) {
			f = problemf(repeatedElement, "%s is already in the list.", quote(s))
		}
		if f != nil {
			f.path = []any{i}
			problems = append(problems, f)
			continue
		}
		items = append(items, s)
	}
	*dst.(*[]string) = items
	return problems
}

// mapOf returns the attribute type for a map. The given function parses each value from a string.
// If the boolean argument is true, a null value is stored as the zero value of T. Otherwise its key
// is omitted.
func mapOf[T any](name string, key grammar, nulls bool, read func(e env, s string) (T, *problem)) kind {
	return kind{
		name: name,
		want: cty.Map(cty.String),
		set: func(e env, v cty.Value, dst any) []*problem {
			var m map[string]T
			var problems []*problem
			for it := v.ElementIterator(); it.Next(); { // in the order of keys
				k, element := it.Element()
				name := k.AsString()
				var value T
				f := key(name)
				if f == nil && !element.IsNull() {
					value, f = read(e, element.AsString())
				}
				if f != nil {
					f.path = []any{name}
					problems = append(problems, f)
					continue
				}
				if element.IsNull() && !nulls {
					continue
				}
				if m == nil {
					m = make(map[string]T)
				}
				m[name] = value
			}
			*dst.(*map[string]T) = m
			return problems
		},
	}
}

func textMap(name string, key, value grammar) kind {
	return mapOf(name, key, false, func(_ env, s string) (string, *problem) { return s, value(s) })
}

func typeName(t cty.Type) string {
	switch {
	case t == cty.String:
		return "text"
	case t == cty.Number:
		return "a number"
	case t == cty.Bool:
		return "true or false"
	case t.IsListType() || t.IsTupleType() || t.IsSetType():
		return "a list"
	case t.IsMapType() || t.IsObjectType():
		return "an object"
	case t == cty.DynamicPseudoType:
		return "any value"
	}
	return t.FriendlyName()
}
