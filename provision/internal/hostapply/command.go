package hostapply

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Command runs a shell command on the host, unless the condition c.Unless is already true. It
// checks the condition again at this point, because earlier steps may have made it true since the
// plan. After the command, the condition must be true. If it is not, the step fails, because every
// later plan would repeat the command.
func Command(ctx context.Context, t *step.Task, c resource.Command) (fact.Record, error) {
	script := "sh -ec " + shell.Quote(c.Script) + " >&2\n"
	if c.Unless != "" {
		script = fmt.Sprintf(`unless=%s
if sh -c "$unless" >/dev/null 2>&1; then exit 0; fi
%ssh -c "$unless" >&2 || { printf 'the command ran, but its condition still fails: %%s\n' "$unless" >&2; exit 1; }
`, shell.Quote(c.Unless), script)
	}
	return t.Change.Record, t.Machine.Script(ctx, t.Label, "cd /\numask 022\n"+script)
}
