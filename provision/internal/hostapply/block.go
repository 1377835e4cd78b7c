package hostapply

import (
	"context"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Block writes a file in which kinstall manages only one block of lines. The plan has already
// computed the new content of the whole file.
func Block(ctx context.Context, t *step.Task, b resource.Block) (fact.Record, error) {
	if t.Change.Text == nil {
		return fact.Record{}, fmt.Errorf("%s: no text planned", t.Label)
	}
	return t.Change.Record, t.Machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.Label, Path: b.Path, Content: []byte(t.Change.Text.After), Before: t.Change.Evidence, LikeBefore: true,
	})
}

// RemoveBlock deletes kinstall's block from a file and keeps the rest.
func RemoveBlock(ctx context.Context, t *step.Task, o resource.Orphan) error {
	file, name, _ := strings.Cut(o.Was.Name(), "#")
	block := resource.Block{Path: file, Name: name}
	facts, _, err := t.Machine.Ask(ctx, block.Queries())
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
	return t.Machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.Label, Path: file, Content: []byte(content), Before: found.SHA256, LikeBefore: true,
	})
}
