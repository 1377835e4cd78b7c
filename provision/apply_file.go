package provision

import (
	"context"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/shell"
)

func applyFile(ctx context.Context, t *task, f resource.File) (fact.Record, error) {
	f = f.On(t.facts())
	return t.item.Change.Record, t.machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.label(), Path: f.Path, Content: []byte(f.Content), Own: f.Own(), Before: t.item.Change.Evidence, AnyBefore: t.packageWasMissing(f.Packages), Test: f.Test, Renew: service.DaemonReloadForDropIn(f.Path),
	})
}

// packageWasMissing reports whether any of the packages was missing at plan time. Such a package may since
// have installed its own version of the file.
func (t *task) packageWasMissing(packages []string) bool {
	return slices.ContainsFunc(packages, func(name string) bool {
		found, err := t.facts().Package(name)
		return err == nil && !found.Installed
	})
}

func removeFiles(ctx context.Context, t *task, o resource.Orphan) error {
	return t.machine.Script(ctx, t.label(), "rm -f -- "+shell.Join(o.Paths()...)+"\n")
}
