package hostapply

import (
	"context"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// EtcdBackup takes an etcd snapshot on the host. The backup script runs in a subshell, so that its
// variables and exit statements do not affect the code that kinstall adds to every script
// (fleet.ScriptHeader).
func EtcdBackup(ctx context.Context, t *step.Task, b resource.EtcdBackup) (fact.Record, error) {
	out, err := t.Machine.Output(ctx, t.Label, fmt.Sprintf("(\nset -- %s\n%s)\n", shell.Quote(b.Label), b.Script))
	if err != nil {
		return fact.Record{}, &BackupError{err}
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	t.Report(lines[len(lines)-1]) // the snapshot's path
	return fact.Record{}, nil
}

// BackupError reports that the etcd snapshot before a risky change failed.
type BackupError struct{ err error }

func (e *BackupError) Error() string {
	return fmt.Sprintf("the snapshot of etcd before the change failed: %v", e.err)
}

func (e *BackupError) Unwrap() error { return e.err }

// Hint says how to continue.
func (e *BackupError) Hint() string {
	return "the change was not started. Fix the cause and apply again. To continue without a snapshot on the host, run `kinstall backup` and set `backup { enabled = false }` for this apply"
}
