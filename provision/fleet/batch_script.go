package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/ssh"
)

// ScriptPart is one step's section of a batch script.
type ScriptPart struct {
	Command    ssh.Command
	repeatable bool
	// Records are the step's entries for the host's state file. The batch script itself writes
	// them, but only if all of its parts succeed.
	Records map[resource.ID]fact.Record

	result   ssh.Result
	err      error
	Recorded bool
}

// ChangeTogether is like Change, but combines a step's script with the scripts of the other steps
// in its batch, and runs them as one command.
func (m *Machine) ChangeTogether(ctx context.Context, part *ScriptPart) (ssh.Result, error) {
	part.Command.Script = opening(ctx) + part.Command.Script
	part.repeatable = batch.Of(ctx).Repeatable
	err := batch.Together(WithOpening(ctx, ""), part, m.runParts)
	return part.result, cmp.Or(err, part.err)
}

// runParts runs the script of a batch and sets each part's result.
func (m *Machine) runParts(ctx context.Context, parts []*ScriptPart) error {
	records := map[resource.ID]fact.Record{}
	for _, p := range parts {
		maps.Copy(records, p.Records)
	}
	switch {
	case len(records) > 0:
		m.recordWith(records, func(state FileWrite) bool {
			recorded := m.runJoined(ctx, parts, &state) == nil
			for _, p := range parts {
				p.Recorded = recorded
			}
			return recorded
		})
	case len(parts) == 1:
		parts[0].result, parts[0].err = m.Change(ctx, parts[0].Command)
	default:
		_ = m.runJoined(ctx, parts, nil)
	}
	return nil
}

// runJoined runs the parts as one script (see joinedScript), and stores the result in each part. If
// the state argument is not nil and all parts succeed, the script also writes the host's state
// file. The error is nil only if everything succeeded.
func (m *Machine) runJoined(ctx context.Context, parts []*ScriptPart, state *FileWrite) error {
	label, mark := parts[0].Command.Label, "kinstall_"+ssh.NewToken()
	if len(parts) > 1 {
		label += fmt.Sprintf(" and %d more", len(parts)-1)
	}
	joined := Command(label, joinedScript(parts, mark))
	if state != nil {
		joined.Script += "[ -z \"$kinstall_failed\" ] || exit 0\nbegin\n" + PlaceScript(*state, "sent")
		joined.Stdin = state.Content
	}
	result, err := m.Change(ctx, joined)
	printed, said := string(result.Stdout), strings.Split(string(result.Stderr), mark+"\n")
	failed := err
	late, timedOut := errors.AsType[*ssh.TimeoutError](err)
	for i, p := range parts {
		output, rest, ended := strings.Cut(printed, mark+" ")
		code, rest, _ := strings.Cut(rest, "\n")
		exit, garbled := strconv.Atoi(code)
		printed, p.result = rest, ssh.Result{Stdout: []byte(output), ExitCode: exit}
		switch {
		case !ended && timedOut: // name this part in the error; the original error names the first part
			own := *late
			own.Op = p.Command.Label
			p.err = fmt.Errorf("%w; the result is unknown: apply again to find out", &own)
		case !ended:
			p.err = cmp.Or(err, fmt.Errorf("%s: %s: no exit status was received; apply again to find out the result", m.Host.Name, p.Command.Label))
		case garbled != nil || exit != 0:
			// Long output is truncated in the middle, so some separators may be missing and i may
			// be out of range.
			p.err = &ssh.ExitError{Host: m.Host.Name, Command: p.Command.Label, ExitCode: exit, Stderr: []byte(said[min(i, len(said)-1)])}
		}
		failed = cmp.Or(failed, p.err)
	}
	return failed
}

// joinedScript returns a script that runs the parts in order and sets the shell variable
// kinstall_failed if a part fails. The mark argument is a separator that lets the caller split the
// output by part. After each part, the script prints the separator and the exit code to standard
// output, and the separator alone to standard error.
//
// If all parts are safe to run twice, the script first tries a faster way: it runs them all in one
// shell, and moves files into place only at the end. This starts far fewer processes. If that
// attempt fails, the script runs each part separately to find out which part failed and why.
func joinedScript(parts []*ScriptPart, mark string) string {
	var b, names strings.Builder
	fmt.Fprintf(&b, "begin() {\n%s}\n", ScriptHeader)
	for i, p := range parts {
		fmt.Fprintf(&b, "step%d() {\nkinstall_text=\n%s\n}\n", i, strings.Replace(p.Command.Script, ScriptHeader, "", 1))
		fmt.Fprintf(&names, " step%d", i)
	}
	if !slices.ContainsFunc(parts, func(p *ScriptPart) bool { return !p.repeatable || len(p.Records) > 0 }) {
		fmt.Fprintf(&b, `(
begin
later=yes
for step in%s; do $step; done
place
exit 100 # no step has ended the shell
) >/dev/null 2>&1
if [ "$?" = 100 ]; then
	for step in%[1]s; do echo '%[2]s 0'; done
	exit
fi
`, names.String(), mark)
	}
	fmt.Fprintf(&b, `kinstall_failed=
for step in%s; do
	(begin; $step) </dev/null
	set -- "$?"
	[ "$1" = 0 ] || kinstall_failed=yes
	echo "%[2]s $1"
	echo %[2]s >&2
done
`, names.String(), mark)
	return b.String()
}
