package provision

import (
	"context"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// applyEtcdBackup runs the backup script in a subshell, which keeps its variables and its
// exits apart from those of the script header.
func applyEtcdBackup(ctx context.Context, t *task, b resource.EtcdBackup) (fact.Record, error) {
	out, err := t.machine.Output(ctx, t.label(), fmt.Sprintf("(\nset -- %s\n%s)\n", shell.Quote(b.Label), b.Script))
	if err != nil {
		return fact.Record{}, &backupError{err}
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	t.report(lines[len(lines)-1]) // the snapshot's path
	return fact.Record{}, nil
}

// backupError is the failure of the snapshot before a risky change.
type backupError struct{ err error }

func (e *backupError) Error() string {
	return fmt.Sprintf("the snapshot of etcd before the change failed: %v", e.err)
}

func (e *backupError) Unwrap() error { return e.err }

// Hint says how to continue.
func (e *backupError) Hint() string {
	return "the change was not started. Fix the cause and apply again. To continue without a snapshot on the host, run `kinstall backup` and set `backup { enabled = false }` for this apply"
}
