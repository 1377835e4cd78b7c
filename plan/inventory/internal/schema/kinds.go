package schema

import (
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// Kind is the type of an inventory attribute. It defines which HCL values are valid, and how they
// are converted to Go values. The function valueOf converts a Go value back to HCL.
type Kind struct {
	Name string // the type's name in the reference documentation: "list of names"
	Want cty.Type
	// Set validates v and stores it in the field that dst points to. v must not be unknown or null,
	// and must already have the cty type in Want.
	Set func(e Env, v cty.Value, dst any) []*problem.Problem
}

// One returns a list with the problem, or nil if the problem is nil.
func One(f *problem.Problem) []*problem.Problem {
	if f == nil {
		return nil
	}
	return []*problem.Problem{f}
}

// Parsed returns the attribute type for a value that the user writes as a string,
// such as a duration. The given function parses the string.
func Parsed[T any](name string, read func(e Env, s string) (T, *problem.Problem)) Kind {
	return Kind{
		Name: name,
		Want: cty.String,
		Set: func(e Env, v cty.Value, dst any) []*problem.Problem {
			value, f := read(e, v.AsString())
			if f == nil {
				*dst.(*T) = value
			}
			return One(f)
		},
	}
}

// Text returns the attribute type for a string that the validator g accepts.
func Text(name string, g Grammar) Kind {
	return Parsed(name, func(_ Env, s string) (string, *problem.Problem) { return s, g(s) })
}

// OneOf accepts only the given words, and suggests the nearest one.
func OneOf(words ...string) Grammar {
	return func(s string) *problem.Problem {
		if slices.Contains(words, s) {
			return nil
		}
		f := problem.UnknownChoice.New("%s is not one of %s.", problem.Quote(s), Enumerate(words))
		if say := otherValue(s, words); say != "" {
			return f.Advise("%s", say)
		}
		return f.Suggest(s, words)
	}
}

// Choice returns the attribute type for one of the given words.
func Choice(words ...string) Kind {
	return Text("one of "+Enumerate(words), OneOf(words...))
}

// Enumerate quotes the words and joins them with commas.
func Enumerate(words []string) string {
	quoted := make([]string, 0, len(words))
	for _, w := range words {
		quoted = append(quoted, strconv.Quote(w))
	}
	return strings.Join(quoted, ", ")
}

// Number returns the attribute type for a whole number from lo to hi.
func Number(lo, hi int64) Kind {
	return Kind{
		Name: "number",
		Want: cty.Number,
		Set: func(_ Env, v cty.Value, dst any) []*problem.Problem {
			n, f := WholeNumber(v, lo, hi)
			if f == nil {
				*dst.(*int) = int(n)
			}
			return One(f)
		},
	}
}

// WholeNumber converts an HCL number, which must be a whole number from lo to hi.
func WholeNumber(v cty.Value, lo, hi int64) (int64, *problem.Problem) {
	f := v.AsBigFloat()
	if !f.IsInt() {
		return 0, problem.OutOfRange.New("%s is not a whole number.", f.Text('g', 10))
	}
	n, accuracy := f.Int64()
	if accuracy != big.Exact || n < lo || n > hi {
		return 0, problem.OutOfRange.New("%s is not between %d and %d.", f.Text('g', 20), lo, hi)
	}
	return n, nil
}

// Port returns the attribute type for a port number.
func Port() Kind { return Number(1, math.MaxUint16) }

// Boolean returns the attribute type for true or false.
func Boolean() Kind {
	return Kind{
		Name: "bool",
		Want: cty.Bool,
		Set: func(_ Env, v cty.Value, dst any) []*problem.Problem {
			*dst.(*bool) = v.True()
			return nil
		},
	}
}

const century = 100 * 366 * 24 * time.Hour

// Duration returns the attribute type for a duration with the given minimum, which must be
// positive.
func Duration(lo time.Duration) Kind { return DurationWithin(lo, century) }

// DurationWithin is like Duration, but also has a maximum.
func DurationWithin(lo, most time.Duration) Kind {
	return Parsed("duration", func(_ Env, s string) (time.Duration, *problem.Problem) {
		d, err := time.ParseDuration(s)
		if err != nil {
			f := problem.InvalidDuration.New("%s is not a duration: expected a number with a unit (h, m, s, ms).", problem.Quote(s))
			if days, err := strconv.ParseUint(strings.TrimSuffix(s, "d"), 10, 16); err == nil && strings.HasSuffix(s, "d") {
				f.Advise("There is no unit for days; %s \"%dh\".", english.Agree(int(days), "day is", "days are"), days*24)
			}
			return 0, f
		}
		switch {
		case d < lo:
			return 0, problem.InvalidDuration.New("%s is too short: expected at least %s.", problem.Quote(s), DurationText(lo)).Advise("Write %q or more.", DurationText(lo))
		case d > most:
			return 0, problem.InvalidDuration.New("%s is too long: expected at most %s.", problem.Quote(s), DurationText(most))
		}
		return d, nil
	})
}

// DurationText formats a duration like time.Duration.String, but without trailing zero units.
func DurationText(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Prefix returns the attribute type for a network in CIDR notation.
func Prefix() Kind {
	return Parsed("network", func(_ Env, s string) (netip.Prefix, *problem.Problem) { return Network(s) })
}

// PrefixV6 returns the attribute type for an IPv6 network in a dual-stack cluster.
func PrefixV6() Kind {
	return Parsed("IPv6 network", func(_ Env, s string) (netip.Prefix, *problem.Problem) {
		p, f := Network(s)
		if f == nil && !p.Addr().Is6() {
			f = problem.InvalidCIDR.New("%s is an IPv4 network, but this attribute needs an IPv6 network.", problem.Quote(s)).
				Advise("Write it like \"fd00:10:244::/56\".")
		}
		return p, f
	})
}

// Address returns the attribute type for a host's IP address.
func Address() Kind {
	return Parsed("IP address", func(_ Env, s string) (netip.Addr, *problem.Problem) {
		a, f := MachineAddress(s)
		if f != nil && !a.IsValid() && IsDNSName(s) {
			f.Advise("Write the IP address that other hosts connect to, like \"10.27.53.32\". To use a name for SSH, add ssh { address = %s } to the host block.", problem.Quote(s))
		}
		return a, f
	})
}

// AddressV6 returns the attribute type for a host's IPv6 address in a dual-stack cluster.
func AddressV6() Kind {
	return Parsed("IPv6 address", func(_ Env, s string) (netip.Addr, *problem.Problem) {
		a, f := MachineAddress(s)
		if f == nil && !a.Is6() {
			f = problem.InvalidAddress.New("%s is an IPv4 address, but this attribute needs an IPv6 address.", problem.Quote(s)).
				Advise("Write it like \"fd00:27:52::80\".")
		}
		return a, f
	})
}

// Single returns the attribute type for one string that is stored as a list with one
// element. Shorthand attributes use it, such as key_file for key_files.
func Single(name string, read func(e Env, s string) (string, *problem.Problem)) Kind {
	return Parsed(name, func(e Env, s string) ([]string, *problem.Problem) {
		element, f := read(e, s)
		return []string{element}, f
	})
}

// List returns the attribute type for a list of strings that the validator g accepts.
// If the last argument is true, the list is sorted. Otherwise it keeps the order of the file.
func List(name string, g Grammar, sorted bool) Kind {
	return ListOf(name, sorted, func(_ Env, s string) (string, *problem.Problem) { return s, g(s) })
}

// ListOf returns the attribute type for a list of strings. The given function validates and
// converts each element.
func ListOf(name string, sorted bool, read func(e Env, s string) (string, *problem.Problem)) Kind {
	return Kind{
		Name: "list of " + name,
		Want: cty.List(cty.String),
		Set: func(e Env, v cty.Value, dst any) []*problem.Problem {
			problems := SetList(v, dst, false, func(_ int, s string) (string, *problem.Problem) { return read(e, s) })
			if sorted {
				slices.Sort(*dst.(*[]string))
			}
			return problems
		},
	}
}

// SetList converts each element of v and stores the list in dst. A duplicate element is an error,
// unless the boolean argument is true.
func SetList(v cty.Value, dst any, repeats bool, convert func(int, string) (string, *problem.Problem)) []*problem.Problem {
	var problems []*problem.Problem
	var items []string
	for i, element := range v.AsValueSlice() {
		s := ""
		var f *problem.Problem
		if element.IsNull() {
			f = problem.WrongType.New("The element is null.")
		} else if s, f = convert(i, element.AsString()); f == nil && !repeats && slices.Contains(items, s) {
			f = problem.RepeatedElement.New("%s is already in the list.", problem.Quote(s))
		}
		if f != nil {
			f.Path = []any{i}
			problems = append(problems, f)
			continue
		}
		items = append(items, s)
	}
	*dst.(*[]string) = items
	return problems
}

// MapOf returns the attribute type for a map. The given function parses each value from a string.
// If the boolean argument is true, a null value is stored as the zero value of T. Otherwise its key
// is omitted.
func MapOf[T any](name string, key Grammar, nulls bool, read func(e Env, s string) (T, *problem.Problem)) Kind {
	return Kind{
		Name: name,
		Want: cty.Map(cty.String),
		Set: func(e Env, v cty.Value, dst any) []*problem.Problem {
			var m map[string]T
			var problems []*problem.Problem
			for it := v.ElementIterator(); it.Next(); { // in the order of keys
				k, element := it.Element()
				name := k.AsString()
				var value T
				f := key(name)
				if f == nil && !element.IsNull() {
					value, f = read(e, element.AsString())
				}
				if f != nil {
					f.Path = []any{name}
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

// TextMap returns the attribute type for a map of strings.
func TextMap(name string, key, value Grammar) Kind {
	return MapOf(name, key, false, func(_ Env, s string) (string, *problem.Problem) { return s, value(s) })
}
