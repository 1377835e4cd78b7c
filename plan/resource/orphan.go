package resource

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
)

// Orphan is a resource that a host's state file records and the plan no longer has.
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

// Removable reports whether the resource is deleted. Otherwise only its record is dropped.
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
