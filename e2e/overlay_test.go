package e2e

import (
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"
)

// overlay merges the blocks of other HCL files into an inventory, and returns the merged text. An
// attribute from one of these files replaces the inventory's attribute. The exception is
// `settings`: the two maps are merged, and only keys that both have are replaced.
func overlay(t *testing.T, inventory string, parts ...string) []byte {
	t.Helper()
	parse := func(path string) *hclwrite.File {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		file, diags := hclwrite.ParseConfig(text, path, hcl.InitialPos)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		return file
	}
	file := parse(inventory)
	for _, part := range parts {
		for _, block := range parse(part).Body().Blocks() {
			own := file.Body().FirstMatchingBlock(block.Type(), block.Labels())
			if own == nil {
				file.Body().AppendNewline()
				file.Body().AppendBlock(block)
				continue
			}
			attributes := block.Body().Attributes()
			for _, name := range slices.Sorted(maps.Keys(attributes)) {
				value := attributes[name].Expr().BuildTokens(nil)
				if said := own.Body().GetAttribute(name); said != nil && name == "settings" {
					value = hclwrite.TokensForFunctionCall("merge", said.Expr().BuildTokens(nil), value)
				}
				own.Body().SetAttributeRaw(name, value)
			}
		}
	}
	return file.Bytes()
}
