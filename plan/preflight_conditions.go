package plan

import (
	"errors"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// hostCondition is a state in which machines are found that were used before, and in
// which a cluster would not work, or do harm.
type hostCondition struct {
	name string
	// state and remedy are for docs/reference/preflight.md: when it is in the way, and what
	// becomes of it.
	state, remedy string
	on            condition // nil: all hosts
	// ask is a script for the host's sh, with the functions of provision/probe/probe.sh.
	// It only reads, sets its variables before it uses them, and prints nothing where all
	// is well. One that begins with beforeInstall costs an installed host nothing.
	ask  string
	args func(*Plan, inventory.Host) []string // of the script
	// judge says what is in the way, by the lines that the script printed; nil where
	// that takes what several hosts say.
	judge func(p *Plan, host inventory.Host, lines []string, facts fact.Host) []Problem
	// risk makes it something to know before an apply, which does not keep it from
	// beginning.
	risk bool
}

// beforeInstall ends a script on hosts where kinstall was at work.
const beforeInstall = "installed && exit\n"

// hostConditions lists them as they are shown.
func hostConditions() []hostCondition {
	return append(slices.Concat(leftovers(), overrides(), room(), names()), reach(), ufw(), serviceRoute())
}

// conditionQueries ask for what the conditions are judged by.
func conditionQueries(p *Plan, host inventory.Host) []fact.Query {
	var queries []fact.Query
	for _, c := range hostConditions() {
		if c.on != nil && !c.on(p.Inventory, host) {
			continue
		}
		q := fact.Query{Kind: fact.KindCondition, Name: c.name, Script: c.ask}
		if c.args != nil {
			if q.Args = c.args(p, host); len(q.Args) == 0 {
				continue
			}
		}
		queries = append(queries, q)
	}
	return queries
}

// checkConditions returns what is in the way on a host, or, with risk, what should be
// known of it.
func checkConditions(p *Plan, host inventory.Host, o Observation, risk bool) []Problem {
	var problems []Problem
	for _, c := range hostConditions() {
		lines, err := o.Facts.Condition(c.name)
		if c.judge == nil || c.risk != risk || errors.Is(err, fact.ErrNotObserved) || len(lines) == 0 {
			continue
		}
		problems = append(problems, c.judge(p, host, lines, o.Facts.Host)...)
	}
	return problems
}
