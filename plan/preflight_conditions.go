package plan

import (
	"errors"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// hostCondition is a preflight check that runs a script on the host. It detects a state, typical of
// previously used machines, in which a cluster would fail or cause damage.
type hostCondition struct {
	name string
	// state and remedy are the text for docs/reference/preflight.md: when the check fails, and how
	// to fix it.
	state, remedy string
	on            condition // nil: all hosts
	// ask is a script for the host's sh, which may use the functions of provision/probe/probe.sh.
	// It must only read, set its variables before using them, and print nothing if the check
	// passes. A script that begins with beforeInstall costs nothing on an installed host.
	ask  string
	args func(*index, inventory.Host) []string // arguments of the script
	// judge turns the script's output into problems. It is nil if the check needs the output of
	// several hosts.
	judge func(p *index, host inventory.Host, lines []string, facts fact.Host) []Problem
	// risk makes the result a warning, which does not block the apply.
	risk bool
}

// beforeInstall exits a script on hosts that kinstall has already configured.
const beforeInstall = "installed && exit\n"

// hostConditions returns all conditions in display order.
func hostConditions() []hostCondition {
	return append(slices.Concat(leftovers(), overrides(), room(), names()), reach(), ufw(), serviceRoute())
}

// conditionQueries returns the queries that run the conditions' scripts on a host.
func conditionQueries(p *index, host inventory.Host) []fact.Query {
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

// checkConditions returns a host's blocking problems or, if risk is true, its warnings.
func checkConditions(p *index, host inventory.Host, o Observation, risk bool) []Problem {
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
