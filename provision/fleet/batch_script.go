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

// ScriptPart is a step's part of the script of its batch.
type ScriptPart struct {
	Command    ssh.Command
	repeatable bool
	// Records go into the host's state by the same script, if all its parts succeed.
	Records map[resource.ID]fact.Record

	result   ssh.Result
	err      error
	Recorded bool
}

// ChangeTogether is Change for a step of a batch.
func (m *Machine) ChangeTogether(ctx context.Context, part *ScriptPart) (ssh.Result, error) {
	part.Command.Script = opening(ctx) + part.Command.Script
	part.repeatable = batch.Of(ctx).Repeatable
	err := batch.Together(WithOpening(ctx, ""), part, m.runParts)
	return part.result, cmp.Or(err, part.err)
}

// runParts runs the script of a batch, and gives each part its outcome.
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

// runJoined runs joinedScript. If no part fails, that writes the state, unless it is nil. The
// error is nil if all of it succeeded.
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
		case !ended && timedOut: // the deadline is named for the first part
			own := *late
			own.Op = p.Command.Label
			p.err = fmt.Errorf("%w; whether it took effect is not known: apply again to find out", &own)
		case !ended:
			p.err = cmp.Or(err, fmt.Errorf("%s: %s: it was not seen to end; apply again to find out", m.Host.Name, p.Command.Label))
		case garbled != nil || exit != 0:
			// Of very much that was said, the middle is missing.
			p.err = &ssh.ExitError{Host: m.Host.Name, Command: p.Command.Label, ExitCode: exit, Stderr: []byte(said[min(i, len(said)-1)])}
		}
		failed = cmp.Or(failed, p.err)
	}
	return failed
}

// joinedScript runs parts one after the other, and sets kinstall_failed if one fails.
// Behind what each part prints comes a line with the mark and its exit code; on standard
// error the mark follows what it has said.
//
// Repeatable parts are first run by one shell, which saves most processes, and puts no file in
// its place before all of them have come to their end. Where that fails, each is run by
// itself, and says what is the matter.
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
