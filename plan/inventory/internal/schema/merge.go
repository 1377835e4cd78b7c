package schema

import (
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// ParseInventory parses an inventory and its Parts, and merges them. The inventory's own file comes
// last, so it overrides the others. It returns nil if it reported an error.
func (d *Decoder) ParseInventory(path string) *hclsyntax.Body {
	parts, err := Parts(path)
	if err != nil {
		d.Report(problem.FileUnreadable.At(nil, "%s.", err))
	}
	var all *hclsyntax.Body
	failed := err != nil
	for _, file := range append(parts, path) {
		switch body := d.Parse(file); {
		case body == nil:
			failed = true
		case all == nil:
			all = body
		default:
			all = merged(d.Root, all, body)
		}
	}
	if failed {
		return nil
	}
	return all
}

// merged returns the content of two bodies of the block b, and changes neither. A later attribute
// replaces an earlier one. A later block is merged into the earlier block with the same type and
// name. Duplicates within one file stay, so that they are reported.
func merged(b *Block, earlier, later *hclsyntax.Body) *hclsyntax.Body {
	all := *later
	all.Attributes, all.Blocks = hclsyntax.Attributes{}, slices.Clone(earlier.Blocks)
	maps.Copy(all.Attributes, earlier.Attributes)
	maps.Copy(all.Attributes, later.Attributes)
	open := slices.Clone(earlier.Blocks)
	for _, block := range later.Blocks {
		nested := b.Nested(block.Type)
		i := slices.IndexFunc(open, func(other *hclsyntax.Block) bool {
			return other != nil && other.Type == block.Type && slices.Equal(other.Labels, block.Labels)
		})
		if i < 0 || nested == nil || nested.Many && !nested.Unique && (!nested.Apart || nested.Label == nil) { // the last kind has no identity
			all.Blocks = append(all.Blocks, block)
			continue
		}
		both := *block
		both.Body = merged(nested, open[i].Body, block.Body)
		all.Blocks[i], open[i] = &both, nil
	}
	return &all
}
