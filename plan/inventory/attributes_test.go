package inventory

import (
	"encoding/json"
	"testing"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// textAttribute is an attribute or label that accepts user text.
type textAttribute struct {
	Path   []string // the enclosing blocks, outermost first
	Labels []string `json:",omitempty"` // if set, the attribute exists only if the innermost block has one of these labels
	Name   string   `json:",omitempty"` // the attribute's name; "" stands for the label of the innermost block
	Shape  string   // "text", "list", "map", "keys" or "settings"
}

// TestTextAttributes generates the list of all attributes that accept text. The tests of package
// plan read this list, and put user text into each attribute.
func TestTextAttributes(t *testing.T) {
	var all []textAttribute
	var walk func(path []string, b *schema.Block)
	walk = func(path []string, b *schema.Block) {
		if b.Name != "" {
			path = append(path[:len(path):len(path)], b.Name)
		}
		if b.Label != nil && b.Label.Kind.Set != nil {
			all = append(all, textAttribute{Path: path, Shape: "text"})
		}
		for _, a := range b.Attrs {
			if a.Refusal != nil {
				continue
			}
			shapes := []string{}
			switch want := a.Kind.Want; {
			case want == cty.NilType: // skip attributes without a fixed type, such as those of variable blocks
			case want == cty.String:
				shapes = []string{"text"}
			case want.IsListType() && want.ElementType() == cty.String:
				shapes = []string{"list"}
			case want.IsMapType() && want.ElementType() == cty.String:
				shapes = []string{"map", "keys"}
			case want == cty.DynamicPseudoType:
				shapes = []string{"settings"}
			}
			for _, shape := range shapes {
				all = append(all, textAttribute{Path: path, Labels: a.Labels, Name: a.Name, Shape: shape})
			}
		}
		for _, n := range b.Blocks {
			walk(path, n)
		}
	}
	walk(nil, topLevel())
	var lines []byte
	for _, a := range all {
		line, err := json.Marshal(a)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(append(lines, ",\n"...), line...)
	}
	golden(t, "testdata/text-attributes.json", append(append([]byte("["), lines[2:]...), "]\n"...))
}
