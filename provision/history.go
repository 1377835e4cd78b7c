package provision

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// recordingHistory runs the given function, and records this apply in the history of applies that
// the hosts store. It writes the history before the function starts, and again if the function
// succeeds.
func (e *Executor) recordingHistory(ctx context.Context, execute func() (*Report, error)) (*Report, error) {
	inv := e.Fleet.Inventory
	run := plan.Run{By: fleet.User(), Time: time.Now().UTC().Truncate(time.Second), Inventory: filepath.Join(inv.Dir, filepath.Base(inv.Path))}
	if ctx.Err() == nil {
		e.writeHistory(ctx, e.delta.HistoryAtStart(run))
	}
	report, err := execute()
	if err == nil {
		e.writeHistory(ctx, e.delta.HistoryOnSuccess(run))
		report.Connections, report.Execs = e.Fleet.Counts()
	}
	return report, err
}

// writeHistory writes the history file to its hosts. Errors are only logged as warnings: the
// history is advisory, and a host with a full disk must not prevent the apply that repairs it.
func (e *Executor) writeHistory(ctx context.Context, file plan.HistoryFile) {
	errs := make([]error, len(file.Hosts))
	var group panics.Group
	for i, host := range file.Hosts {
		group.Go(func() error {
			errs[i] = e.Fleet.Machines[host].WriteFile(context.WithoutCancel(ctx), fleet.FileWrite{
				Label: "write " + fact.HistoryPath, Path: fact.HistoryPath, Content: file.Content,
				Own:       resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"},
				AnyBefore: true, // no need to check for changes: this run has held the host's lock since it read the file
			})
			return nil
		})
	}
	panicked := group.Wait()
	for _, err := range append(errs, panicked) {
		if err != nil {
			e.Fleet.Options.Log(fmt.Sprintf("Warning: this apply is not recorded in the cluster's history: %v", err))
		}
	}
}
