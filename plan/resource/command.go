package resource

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
)

// Command is a user-defined shell script that runs on a host as root.
type Command struct {
	Name, Script string
	// Unless is a shell script that tests whether the command is needed, and must change nothing.
	// If it succeeds, the command is skipped. Without this test, the command runs once, and again
	// whenever its script changes.
	Unless string
}

// UnlessSeconds is the timeout for Command.Unless, which runs during every plan.
const UnlessSeconds = 10

func (c Command) ID() ID { return NewID(KindCommand, c.Name) }

func (c Command) Queries() []fact.Query {
	if c.Unless == "" {
		return nil
	}
	script := fmt.Sprintf(`cd /; timeout -k 1 %d sh -c "$1" >/dev/null; echo "$?"`, UnlessSeconds)
	return []fact.Query{{Kind: fact.KindCondition, Name: string(c.ID()), Script: script, Args: []string{c.Unless}}}
}

func (c Command) Diff(facts fact.Set) (Change, error) {
	done := Change{Action: NoOp, Record: fact.Record{Digest: SHA256([]byte(c.Script))}}
	run := Change{Action: Update, Record: done.Record, Text: &Text{Name: "script", After: c.Script + "\n"}}
	if c.Unless == "" {
		switch record, ran := recorded(facts, c.ID()); {
		case !ran:
			run.because(Missing, "has not run yet")
		case record.Digest != done.Record.Digest:
			run.because(Intent, "changed in the inventory")
		default:
			return done, nil
		}
		return run, nil
	}
	switch code, err := facts.Condition(string(c.ID())); {
	case err != nil:
		return Change{}, err
	case slices.Contains(code, "0"):
		return done, nil
	case slices.Contains(code, "124"), slices.Contains(code, "137"): // the exit codes of timeout(1) when the time limit is reached
		return Change{}, fmt.Errorf("its condition did not finish within %d s: %s", UnlessSeconds, c.Unless)
	}
	run.because(driftOrMissing(facts, c.ID()), "runs unless: "+c.Unless)
	return run, nil
}
