package convert

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
)

// A block is a block of the generated inventory. Values become HCL only through hclwrite, so text
// from a host can't become an expression.
type block struct {
	kind, label string
	required    bool // write the block even if it is empty
	names       []string
	values      map[string]any
	blocks      []*block
}

// child returns a nested block, and adds it if it is missing.
func (b *block) child(kind, label string) *block {
	if found := b.find(kind, label); found != nil {
		return found
	}
	added := &block{kind: kind, label: label}
	b.blocks = append(b.blocks, added)
	return added
}

func (b *block) find(kind, label string) *block {
	for _, other := range b.blocks {
		if other.kind == kind && other.label == label {
			return other
		}
	}
	return nil
}

// set sets an attribute. It omits "", a nil list and an empty map.
func (b *block) set(name string, value any) {
	switch v := value.(type) {
	case string:
		if v == "" {
			return
		}
	case []string:
		if v == nil {
			return
		}
	case map[string]string:
		object := map[string]any{}
		for key, text := range v {
			object[key] = text
		}
		b.set(name, object)
		return
	case map[string]any:
		if len(v) == 0 {
			return
		}
	}
	if b.values == nil {
		b.values = map[string]any{}
	}
	if !slices.Contains(b.names, name) {
		b.names = append(b.names, name)
	}
	b.values[name] = value
}

// setUnless sets an attribute that differs from its default.
func (b *block) setUnless(name, value, fallback string) {
	if value != fallback {
		b.set(name, value)
	}
}

func (b *block) empty() bool {
	return !b.required && len(b.values) == 0 && !slices.ContainsFunc(b.blocks, func(inner *block) bool { return !inner.empty() })
}

func (b *block) write(body *hclwrite.Body) {
	for _, name := range b.names {
		if value, ok := b.values[name]; ok {
			body.SetAttributeRaw(name, tokens(value))
		}
	}
	first := len(b.values) == 0
	for _, inner := range b.blocks {
		if inner.empty() {
			continue
		}
		if !first {
			body.AppendNewline()
		}
		first = false
		var labels []string
		if inner.label != "" {
			labels = []string{inner.label}
		}
		inner.write(body.AppendNewBlock(inner.kind, labels).Body())
	}
}

func tokens(value any) hclwrite.Tokens {
	var elements []hclwrite.Tokens
	switch v := value.(type) {
	case nil:
		return hclwrite.TokensForIdentifier("null")
	case bool:
		return hclwrite.TokensForValue(cty.BoolVal(v))
	case int, int64, float64:
		if number, err := cty.ParseNumberVal(fmt.Sprint(v)); err == nil && !number.AsBigFloat().IsInf() {
			return hclwrite.TokensForValue(number)
		}
	case []string:
		for _, element := range v {
			elements = append(elements, tokens(element))
		}
		return hclwrite.TokensForTuple(elements)
	case []any:
		for _, element := range v {
			elements = append(elements, tokens(element))
		}
		return hclwrite.TokensForTuple(elements)
	case map[string]any:
		var attributes []hclwrite.ObjectAttrTokens
		for _, key := range sortedKeys(v) {
			name := tokens(key)
			if hclsyntax.ValidIdentifier(key) && key != "for" { // "{ for" would begin a loop
				name = hclwrite.TokensForIdentifier(key)
			}
			attributes = append(attributes, hclwrite.ObjectAttrTokens{Name: name, Value: tokens(v[key])})
		}
		return hclwrite.TokensForObject(attributes)
	}
	return hclwrite.TokensForValue(cty.StringVal(fmt.Sprint(value)))
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
