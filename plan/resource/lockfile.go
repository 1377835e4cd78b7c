package resource

import (
	"github.com/kinstall/kinstall/plan/fact"
)

// LockFile is the lock file next to the inventory, on the local machine.
type LockFile struct {
	Path          string
	Before, After []byte
}

func (l LockFile) ID() ID { return NewID(KindLockFile, l.Path) }

// Queries returns nothing, because the file was read together with the inventory.
func (l LockFile) Queries() []fact.Query { return nil }

func (l LockFile) Diff(fact.Set) (Change, error) {
	change := Change{Action: NoOp}
	if string(l.Before) == string(l.After) {
		return change, nil
	}
	change.Action = Update
	if len(l.Before) == 0 {
		change.Action = Create
	}
	change.Text = &Text{Name: "content", Before: string(l.Before), After: string(l.After)}
	return change, nil
}
