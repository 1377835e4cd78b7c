package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// applyCommand checks the Unless condition twice. Before the command, earlier steps may already
// have met it. After the command it must hold, or every later plan would repeat the command.
func applyCommand(ctx context.Context, t *task, c resource.Command) (fact.Record, error) {
	script := "sh -ec " + shell.Quote(c.Script) + " >&2\n"
	if c.Unless != "" {
		script = fmt.Sprintf(`unless=%s
if sh -c "$unless" >/dev/null 2>&1; then exit 0; fi
%ssh -c "$unless" >&2 || { printf 'it has run, and its condition still fails: %%s\n' "$unless" >&2; exit 1; }
`, shell.Quote(c.Unless), script)
	}
	return t.item.Change.Record, t.machine.Script(ctx, t.label(), "cd /\numask 022\n"+script)
}
