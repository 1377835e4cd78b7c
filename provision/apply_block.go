package provision

import (
	"context"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

func applyBlock(ctx context.Context, t *task, b resource.Block) (fact.Record, error) {
	if t.item.Change.Text == nil {
		return fact.Record{}, fmt.Errorf("%s: no text planned", t.label())
	}
	return t.item.Change.Record, t.machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.label(), Path: b.Path, Content: []byte(t.item.Change.Text.After), Before: t.item.Change.Evidence, LikeBefore: true,
	})
}

func removeBlock(ctx context.Context, t *task, o resource.Orphan) error {
	file, name, _ := strings.Cut(o.Was.Name(), "#")
	block := resource.Block{Path: file, Name: name}
	facts, _, err := t.machine.Ask(ctx, block.Queries())
	if err != nil {
		return err
	}
	found, err := facts.File(file)
	if err != nil || !found.Exists {
		return err
	}
	content, err := block.Splice(string(found.Content))
	if err != nil || content == string(found.Content) {
		return err
	}
	return t.machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.label(), Path: file, Content: []byte(content), Before: found.SHA256, LikeBefore: true,
	})
}
