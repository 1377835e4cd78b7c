package resource

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
)

// Orphan is a resource that is listed in a host's state file, but is no longer in the plan.
type Orphan struct {
	Was    ID
	Record fact.Record
}

// ID returns the ID of the former resource.
func (o Orphan) ID() ID { return o.Was }

func (o Orphan) Queries() []fact.Query { return nil }

// Paths returns the resource's files, sorted.
func (o Orphan) Paths() []string {
	if len(o.Record.Files) == 0 {
		return []string{o.Was.Name()}
	}
	return slices.Sorted(maps.Keys(o.Record.Files))
}

// Removable reports whether kinstall deletes the resource itself. If not, kinstall only removes the
// resource's entry from the state file.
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
