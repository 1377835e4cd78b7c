package resource

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
)

// Orphan is a resource that a host's state remembers and no plan wants any more.
type Orphan struct {
	Was    ID
	Record fact.Record
}

// ID is that of what it was.
func (o Orphan) ID() ID { return o.Was }

func (o Orphan) Queries() []fact.Query { return nil }

// Paths are those of the files that belong to the resource, sorted.
func (o Orphan) Paths() []string {
	if len(o.Record.Files) == 0 {
		return []string{o.Was.Name()}
	}
	return slices.Sorted(maps.Keys(o.Record.Files))
}

// Removable reports whether it is deleted, and not only forgotten.
func (o Orphan) Removable() bool {
	d, _ := Describe(o.Was.Kind())
	return d.Removable && !o.Stays()
}

func (o Orphan) Diff(fact.Set) (Change, error) {
	if !o.Removable() {
		return Change{Action: NoOp}, nil
	}
	change := Change{Action: Delete}
	change.because(Intent, "left the inventory")
	return change, nil
}
