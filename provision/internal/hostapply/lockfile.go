package hostapply

import (
	"context"
	"fmt"
	"os"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/localfile"
)

// LockFile writes the lock file, unless it has changed since the plan.
func LockFile(_ context.Context, _ *step.Task, l resource.LockFile) (fact.Record, error) {
	found, err := os.ReadFile(l.Path)
	if err != nil && !os.IsNotExist(err) {
		return fact.Record{}, err
	}
	if string(found) != string(l.Before) {
		return fact.Record{}, fmt.Errorf("%s: %w", l.Path, fleet.ErrStale)
	}
	return fact.Record{}, localfile.Replace(l.Path, l.After, 0o644) // the file has no secrets and is meant for version control
}
