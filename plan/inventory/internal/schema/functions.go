package schema

import (
	"errors"
	"math/big"
	"net/netip"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2/ext/tryfunc"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"
	ctyjson "github.com/zclconf/go-cty/cty/json"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// callable is a function that inventory expressions can call, together with its documentation.
type callable struct {
	Name string
	Use  string // example call
	Doc  string
	fn   function.Function
}

// Callables lists all functions that expressions can call, grouped by topic. Only the HCL function
// "file" does I/O: it reads a local file.
func (d *Decoder) Callables() []callable {
	return []callable{
		{"cidrhost", `cidrhost("10.0.0.0/24", 5)`, "the address with that index in a network; a negative index counts from the end", cidrHost()},
		{"cidrnetmask", `cidrnetmask("10.0.0.0/24")`, "the netmask of an IPv4 network", cidrNetmask()},
		{"cidrsubnet", `cidrsubnet("10.0.0.0/16", 8, 3)`, "the subnet with that index, with a prefix that is longer by the given number of bits", cidrSubnet()},

		{"format", `format("rack-%02d", 7)`, "a formatted string, as with printf", stdlib.FormatFunc},
		{"formatlist", `formatlist("%s.example.com", ["a", "b"])`, "a list with format applied to each element", stdlib.FormatListFunc},
		{"join", `join(",", ["a", "b"])`, "the elements joined into one string", stdlib.JoinFunc},
		{"split", `split(",", "a,b")`, "the string split into a list", stdlib.SplitFunc},
		{"replace", `replace("a_b", "_", "-")`, "the string with every occurrence replaced", stdlib.ReplaceFunc},
		{"regex", `regex("^[a-z]+", "abc1")`, "the first match of a regular expression", stdlib.RegexFunc},
		{"regexall", `regexall("[a-z]+", "ab1cd")`, "all matches of a regular expression", stdlib.RegexAllFunc},
		{"lower", `lower("Emei")`, "in lower case", stdlib.LowerFunc},
		{"upper", `upper("emei")`, "in upper case", stdlib.UpperFunc},
		{"trimspace", `trimspace(" a ")`, "the string without leading and trailing whitespace", stdlib.TrimSpaceFunc},
		{"trimprefix", `trimprefix("v1.2", "v")`, "without a prefix", stdlib.TrimPrefixFunc},
		{"trimsuffix", `trimsuffix("a.hcl", ".hcl")`, "without a suffix", stdlib.TrimSuffixFunc},
		{"substr", `substr("wudang", 0, 2)`, "a substring", stdlib.SubstrFunc},

		{"concat", `concat(["a"], ["b"])`, "the lists concatenated", stdlib.ConcatFunc},
		{"contains", `contains(["a"], "a")`, "whether a list contains an element", stdlib.ContainsFunc},
		{"distinct", `distinct(["a", "a"])`, "the list without duplicates", stdlib.DistinctFunc},
		{"element", `element(["a", "b"], 3)`, "the element at an index, which wraps around", stdlib.ElementFunc},
		{"flatten", `flatten([["a"], ["b"]])`, "nested lists flattened into one list", stdlib.FlattenFunc},
		{"keys", `keys({ a = 1 })`, "the keys of a map, sorted", stdlib.KeysFunc},
		{"length", `length(["a"])`, "the number of elements or characters", lengthFunction()},
		{"lookup", `lookup({ a = 1 }, "b", 0)`, "an element of a map, or a default", stdlib.LookupFunc},
		{"merge", `merge({ a = 1 }, { b = 2 })`, "the maps merged; later maps take precedence", stdlib.MergeFunc},
		{"range", `range(3)`, "the numbers 0, 1, 2", stdlib.RangeFunc},
		{"reverse", `reverse(["a", "b"])`, "in reverse order", stdlib.ReverseListFunc},
		{"setproduct", `setproduct(["a"], ["1", "2"])`, "all combinations", stdlib.SetProductFunc},
		{"slice", `slice(["a", "b", "c"], 0, 2)`, "a part of a list", stdlib.SliceFunc},
		{"sort", `sort(["b", "a"])`, "the strings in sorted order", stdlib.SortFunc},
		{"values", `values({ a = 1 })`, "the values of a map, in the order of its keys", stdlib.ValuesFunc},
		{"zipmap", `zipmap(["a"], [1])`, "a map from keys and values", stdlib.ZipmapFunc},

		{"tobool", `tobool("true")`, "as true or false", stdlib.MakeToFunc(cty.Bool)},
		{"tolist", `tolist(["a"])`, "as a list", stdlib.MakeToFunc(cty.List(cty.DynamicPseudoType))},
		{"tomap", `tomap({ a = 1 })`, "as a map", stdlib.MakeToFunc(cty.Map(cty.DynamicPseudoType))},
		{"tonumber", `tonumber("3")`, "as a number", stdlib.MakeToFunc(cty.Number)},
		{"toset", `toset(["a", "a"])`, "as a set", stdlib.MakeToFunc(cty.Set(cty.DynamicPseudoType))},
		{"tostring", `tostring(3)`, "as a string", stdlib.MakeToFunc(cty.String)},

		{"abs", `abs(-1)`, "the absolute value", stdlib.AbsoluteFunc},
		{"ceil", `ceil(1.2)`, "rounded up", stdlib.CeilFunc},
		{"floor", `floor(1.8)`, "rounded down", stdlib.FloorFunc},
		{"max", `max(1, 2)`, "the largest", stdlib.MaxFunc},
		{"min", `min(1, 2)`, "the smallest", stdlib.MinFunc},

		{"jsondecode", `jsondecode("[1]")`, "a value from JSON", decodes(decodeJSON)},
		{"jsonencode", `jsonencode([1])`, "a value as JSON", stdlib.JSONEncodeFunc},
		{"yamldecode", `yamldecode("a: 1")`, "a value from YAML", decodes(decodeYAML)},
		{"file", `file("users.txt")`, "the content of a file; the path is relative to the inventory", d.fileFunction()},
		{"pathexpand", `pathexpand("~/x")`, "a path with ~ replaced by the home directory", d.pathExpand()},

		{"can", `can(regex("^a", var.x))`, "whether an expression evaluates without an error", tryfunc.CanFunc},
		{"coalesce", `coalesce(var.x, "a")`, "the first value that is not null", stdlib.CoalesceFunc},
		{"try", `try(local.x.y, "a")`, "the first expression that evaluates without an error", tryfunc.TryFunc},
	}
}

func (d *Decoder) functions() map[string]function.Function {
	functions := make(map[string]function.Function)
	for _, c := range d.Callables() {
		functions[c.Name] = c.fn
		d.FunctionNames = append(d.FunctionNames, c.Name)
	}
	return functions
}

func pure(result cty.Type, impl func(args []cty.Value) (cty.Value, error), params ...function.Parameter) function.Function {
	return function.New(&function.Spec{
		Params: params,
		Type:   function.StaticReturnType(result),
		Impl:   func(args []cty.Value, _ cty.Type) (cty.Value, error) { return impl(args) },
	})
}

func param(name string, t cty.Type) function.Parameter {
	return function.Parameter{Name: name, Type: t}
}

func networkArg(v cty.Value) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(v.AsString())
	if err != nil {
		return p, function.NewArgErrorf(0, "%s is not a network like \"10.0.0.0/24\"", problem.Quote(v.AsString()))
	}
	return p.Masked(), nil
}

func integerArg(i int, v cty.Value) (*big.Int, error) {
	f := v.AsBigFloat()
	if !f.IsInt() || f.MantExp(nil) > 200 {
		return nil, function.NewArgErrorf(i, "a whole number is needed")
	}
	n, _ := f.Int(nil)
	return n, nil
}

// offset returns p's address plus n << shift. The caller has checked that the result is inside p.
func offset(p netip.Prefix, n *big.Int, shift int) netip.Addr {
	base := new(big.Int).SetBytes(p.Addr().AsSlice())
	base.Add(base, new(big.Int).Lsh(n, uint(shift)))
	addr, _ := netip.AddrFromSlice(base.FillBytes(make([]byte, p.Addr().BitLen()/8)))
	return addr
}

func cidrHost() function.Function {
	return pure(cty.String, func(args []cty.Value) (cty.Value, error) {
		p, err := networkArg(args[0])
		if err != nil {
			return cty.NilVal, err
		}
		n, err := integerArg(1, args[1])
		if err != nil {
			return cty.NilVal, err
		}
		size := new(big.Int).Lsh(big.NewInt(1), uint(p.Addr().BitLen()-p.Bits()))
		index := new(big.Int).Set(n)
		if n.Sign() < 0 {
			index.Add(size, n)
		}
		if index.Sign() < 0 || index.Cmp(size) >= 0 {
			return cty.NilVal, function.NewArgErrorf(1, "%s has no address number %s", p, n)
		}
		return cty.StringVal(offset(p, index, 0).String()), nil
	}, param("network", cty.String), param("number", cty.Number))
}

func cidrNetmask() function.Function {
	return pure(cty.String, func(args []cty.Value) (cty.Value, error) {
		p, err := networkArg(args[0])
		if err != nil {
			return cty.NilVal, err
		}
		if !p.Addr().Is4() {
			return cty.NilVal, function.NewArgErrorf(0, "IPv6 has no netmasks")
		}
		mask := ^uint32(0) << (32 - p.Bits())
		return cty.StringVal(netip.AddrFrom4([4]byte{byte(mask >> 24), byte(mask >> 16), byte(mask >> 8), byte(mask)}).String()), nil
	}, param("network", cty.String))
}

func cidrSubnet() function.Function {
	return pure(cty.String, func(args []cty.Value) (cty.Value, error) {
		p, err := networkArg(args[0])
		if err != nil {
			return cty.NilVal, err
		}
		bits, err := integerArg(1, args[1])
		if err != nil {
			return cty.NilVal, err
		}
		n, err := integerArg(2, args[2])
		if err != nil {
			return cty.NilVal, err
		}
		width := p.Addr().BitLen()
		if bits.Sign() < 0 || bits.Cmp(big.NewInt(int64(width-p.Bits()))) > 0 {
			return cty.NilVal, function.NewArgErrorf(1, "the prefix of %s can't be extended by %s bits", p, bits)
		}
		more := int(bits.Int64())
		if n.Sign() < 0 || n.BitLen() > more {
			return cty.NilVal, function.NewArgErrorf(2, "%s has no subnet number %s with %s", p, n, english.Count(more, "additional bit"))
		}
		length := p.Bits() + more
		return cty.StringVal(netip.PrefixFrom(offset(p, n, width-length), length).String()), nil
	}, param("network", cty.String), param("bits", cty.Number), param("number", cty.Number))
}

// lengthFunction returns the HCL function length. Unlike the version in cty's standard library, it
// also accepts a string.
func lengthFunction() function.Function {
	return function.New(&function.Spec{
		Params: []function.Parameter{{Name: "value", Type: cty.DynamicPseudoType, AllowDynamicType: true, AllowUnknown: true}},
		Type:   function.StaticReturnType(cty.Number),
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			v := args[0]
			switch t := v.Type(); {
			case !v.IsKnown():
				return cty.UnknownVal(cty.Number), nil
			case t == cty.String:
				return stdlib.Strlen(v)
			case t.IsObjectType():
				return cty.NumberIntVal(int64(len(t.AttributeTypes()))), nil
			case t.IsTupleType() || t.IsCollectionType():
				return v.Length(), nil
			default:
				return cty.NilVal, function.NewArgErrorf(0, "a list, a map or text is needed")
			}
		},
	})
}

func decodeJSON(text string) (cty.Value, error) {
	if jsonTooDeep([]byte(text)) {
		return cty.NilVal, function.NewArgErrorf(0, "brackets are nested more than %d deep", maxDepth)
	}
	t, err := ctyjson.ImpliedType([]byte(text))
	if err != nil {
		return cty.NilVal, function.NewArgErrorf(0, "not JSON: %s", firstLine(err.Error()))
	}
	return ctyjson.Unmarshal([]byte(text), t)
}

// jsonTooDeep reports whether JSON is nested deeper than maxDepth. Such input could overflow the
// stack of a recursive parser.
func jsonTooDeep(src []byte) bool {
	depth, inString, escaped := 0, false, false
	for _, b := range src {
		switch {
		case escaped:
			escaped = false
		case inString:
			escaped, inString = b == '\\', b != '"'
		case b == '"':
			inString = true
		case b == '[' || b == '{':
			if depth++; depth > maxDepth {
				return true
			}
		case b == ']' || b == '}':
			depth--
		}
	}
	return false
}

// maxYAML is the maximum input size of yamldecode, in bytes. The YAML parser needs many times as
// much memory as the size of its input.
const maxYAML = 1 << 20

func decodeYAML(text string) (cty.Value, error) {
	if len(text) > maxYAML {
		return cty.NilVal, function.NewArgErrorf(0, "more than %d bytes of YAML", maxYAML)
	}
	converted, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		return cty.NilVal, function.NewArgErrorf(0, "not YAML: %s", firstLine(err.Error()))
	}
	if len(converted) > MaxSource {
		return cty.NilVal, function.NewArgErrorf(0, "more than %d bytes after expanding aliases", MaxSource)
	}
	return decodeJSON(string(converted))
}

// decodes wraps a parser as an HCL function.
func decodes(decode func(string) (cty.Value, error)) function.Function {
	return function.New(&function.Spec{
		Params: []function.Parameter{param("text", cty.String)},
		Type: func(args []cty.Value) (cty.Type, error) {
			if !args[0].IsKnown() {
				return cty.DynamicPseudoType, nil
			}
			v, err := decode(args[0].AsString())
			if err != nil {
				return cty.NilType, err
			}
			return v.Type(), nil
		},
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) { return decode(args[0].AsString()) },
	})
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}

func (d *Decoder) fileFunction() function.Function {
	return pure(cty.String, func(args []cty.Value) (cty.Value, error) {
		name, f := d.Env.ResolvePath(args[0].AsString())
		if f != nil {
			return cty.NilVal, function.NewArgErrorf(0, "%s", f.Detail)
		}
		content, err := d.Read(name)
		if err != nil {
			return cty.NilVal, function.NewArgErrorf(0, "%s", readFailure(name, err))
		}
		if len(content) > MaxSource {
			return cty.NilVal, function.NewArgErrorf(0, "%s has more than %d bytes", filepath.Base(name), MaxSource)
		}
		if !utf8.Valid(content) {
			return cty.NilVal, function.NewArgErrorf(0, "%s is not text in UTF-8", filepath.Base(name))
		}
		return cty.StringVal(string(content)), nil
	}, param("path", cty.String))
}

func (d *Decoder) pathExpand() function.Function {
	return pure(cty.String, func(args []cty.Value) (cty.Value, error) {
		s := args[0].AsString()
		if s != "~" && !strings.HasPrefix(s, "~/") {
			return args[0], nil
		}
		if d.Env.Home == "" {
			return cty.NilVal, errors.New("the home directory is not known")
		}
		return cty.StringVal(filepath.Join(d.Env.Home, s[1:])), nil
	}, param("path", cty.String))
}
