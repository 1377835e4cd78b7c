package schema

import (
	"bytes"
	"encoding/json"
	"maps"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// Settings returns the attribute type for a component's free-form configuration. The value is
// converted to JSON-like Go values: maps, slices, strings, bools, int64 and float64. The given
// function then validates it.
func Settings(name string, check func(map[string]any) []*problem.Problem) Kind {
	return freeForm(name, false, check)
}

// ChartValues returns the attribute type for the values of a Helm chart. It keeps null, with which
// Helm deletes a default value.
func ChartValues() Kind { return freeForm("values", true, AnySettings) }

func freeForm(name string, nulls bool, check func(map[string]any) []*problem.Problem) Kind {
	return Kind{
		Name: name,
		Want: cty.DynamicPseudoType,
		Set: func(_ Env, v cty.Value, dst any) []*problem.Problem {
			if !v.Type().IsObjectType() && !v.Type().IsMapType() {
				return One(problem.WrongType.New("The value is %s; expected an object, like { name = \"text\" }.", problem.TypeName(v.Type())))
			}
			plain, f := plainValue(v, nulls)
			if f != nil {
				return One(f)
			}
			m, ok := plain.(map[string]any)
			if !ok || len(m) == 0 {
				return nil
			}
			if problems := check(m); len(problems) > 0 {
				return problems
			}
			*dst.(*map[string]any) = m
			return nil
		},
	}
}

// plainValue converts an HCL value, which must contain no unknown parts, to JSON-like Go values.
// Unless nulls is true, it drops null attributes, because null means "not set" in HCL.
func plainValue(v cty.Value, nulls bool) (any, *problem.Problem) {
	t := v.Type()
	switch {
	case v.IsNull():
		return nil, nil
	case t == cty.String:
		return v.AsString(), SettingText(v.AsString())
	case t == cty.Bool:
		return v.True(), nil
	case t == cty.Number:
		f := v.AsBigFloat()
		if n, accuracy := f.Int64(); accuracy == big.Exact {
			return n, nil
		}
		n, _ := f.Float64()
		if math.IsInf(n, 0) {
			return nil, problem.OutOfRange.New("%s is too large.", f.Text('g', 10))
		}
		return n, nil
	case t.IsObjectType() || t.IsMapType():
		m := make(map[string]any)
		for it := v.ElementIterator(); it.Next(); {
			k, element := it.Element()
			plain, f := plainValue(element, nulls)
			if f == nil {
				f = AnyText(k.AsString())
			}
			if f != nil {
				f.Path = append([]any{k.AsString()}, f.Path...)
				return nil, f
			}
			if plain != nil || nulls {
				m[k.AsString()] = plain
			}
		}
		return m, nil
	case t.IsTupleType() || t.IsListType() || t.IsSetType():
		items := []any{}
		for i, element := range v.AsValueSlice() {
			plain, f := plainValue(element, nulls)
			if f == nil && plain == nil && !nulls {
				f = problem.WrongType.New("The element is null.")
			}
			if f != nil {
				f.Path = append([]any{i}, f.Path...)
				return nil, f
			}
			items = append(items, plain)
		}
		return items, nil
	}
	return nil, problem.WrongType.New("A value of type %s can't be written into a configuration file.", problem.TypeName(t))
}

// AnySettings is a validator that accepts any settings. It is used for the values of Helm charts,
// and for runtime.settings, which checkRuntime validates later, when the runtime is known.
func AnySettings(map[string]any) []*problem.Problem { return nil }

// CheckType validates a JSON-like value against a Go type. It matches struct fields by their JSON
// names. It checks each scalar by decoding it as JSON into its Go type, so that types such as
// durations and quantities apply their own validation.
func CheckType(value any, t reflect.Type, path []any) []*problem.Problem {
	if t.Kind() == reflect.Pointer {
		return CheckType(value, t.Elem(), path)
	}
	decodesItself := reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
	if !decodesItself {
		switch t.Kind() {
		case reflect.Interface:
			return nil
		case reflect.Struct, reflect.Map:
			m, ok := value.(map[string]any)
			if !ok {
				return wrongSetting(value, t, path)
			}
			var fields map[string]reflect.Type
			if t.Kind() == reflect.Struct {
				fields = jsonFields(t)
			}
			var problems []*problem.Problem
			for _, name := range slices.Sorted(maps.Keys(m)) {
				inner := append(slices.Clone(path), name)
				if fields == nil {
					problems = append(problems, CheckType(m[name], t.Elem(), inner)...)
					continue
				}
				field, ok := fields[name]
				if !ok {
					f := problem.UnknownSetting.New("%s has no field %s.", t.Name(), problem.Quote(name))
					f.Path = inner
					problems = append(problems, f.Suggest(name, slices.Sorted(maps.Keys(fields))))
					continue
				}
				problems = append(problems, CheckType(m[name], field, inner)...)
			}
			return problems
		case reflect.Slice:
			items, ok := value.([]any)
			if !ok || t.Elem().Kind() == reflect.Uint8 {
				break
			}
			var problems []*problem.Problem
			for i, item := range items {
				problems = append(problems, CheckType(item, t.Elem(), append(slices.Clone(path), i))...)
			}
			return problems
		}
	}
	encoded, err := json.Marshal(value)
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(encoded))
		err = decoder.Decode(reflect.New(t).Interface())
	}
	if err != nil {
		return wrongSetting(value, t, path)
	}
	return nil
}

func wrongSetting(value any, t reflect.Type, path []any) []*problem.Problem {
	found, err := json.Marshal(value)
	if err != nil {
		found = []byte("this value")
	}
	f := problem.InvalidSetting.New("%s is not %s.", problem.Shortened(string(found), 80), settingType(t))
	f.Path = path
	return []*problem.Problem{f}
}

func settingType(t reflect.Type) string {
	switch {
	case t.String() == "v1.Duration":
		return `a duration, like "10s"`
	case t.String() == "resource.Quantity":
		return `a quantity, like "100Mi"`
	}
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "a whole number that fits " + t.Kind().String()
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.String:
		return "text in quotes"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Map, reflect.Struct:
		return "an object"
	}
	return "a " + t.String()
}

// jsonFields returns a struct's fields by JSON name, inlined ones included.
func jsonFields(t reflect.Type) map[string]reflect.Type {
	fields := make(map[string]reflect.Type)
	for i := range t.NumField() {
		f := t.Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			inner := f.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			maps.Copy(fields, jsonFields(inner))
		case name == "-" || !f.IsExported():
		case name == "":
			fields[f.Name] = f.Type
		default:
			fields[name] = f.Type
		}
	}
	return fields
}
