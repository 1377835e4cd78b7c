package preflight

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// HostCondition is a preflight check that runs a script on the host. It detects a configuration
// that would make the cluster fail or cause damage. Such configurations are typical of machines
// that were used before.
type HostCondition struct {
	Name string
	// State and Remedy are the text for docs/reference/preflight.md: when the check fails, and how
	// to fix the host.
	State, Remedy string
	on            component.Condition // the hosts to check; nil means all hosts
	// Script is a script for the host's sh, which may use the functions of
	// provision/probe/probe.sh. It must not change the host, must set its variables before using
	// them, and must print nothing if the check passes. A script that begins with beforeInstall
	// exits at once on an installed host. If it can't tell, it prints a line that begins with unknown.
	Script string
	args   func(*model.Index, inventory.Host) []string // arguments of the script
	// The evaluate function turns the script's output into problems. It is nil if a separate
	// function, such as CheckConnectivity, evaluates the output of several hosts together.
	evaluate func(p *model.Index, host inventory.Host, lines []string, facts fact.Host) []model.Problem
	// If risk is true, a failed check is only a warning and does not block the apply.
	risk bool
}

// beforeInstall exits a script on hosts that kinstall has already configured.
const beforeInstall = "installed && exit\n"

// HostConditions returns all preflight checks that run a script, in display order. Callers share the list.
var HostConditions = sync.OnceValue(func() []HostCondition {
	return append(slices.Concat(leftovers(), overrides(), diskConditions(), dnsConditions(), iptablesConditions(), platformConditions()), requiredPrograms(), Connectivity(), UFW(), serviceRoute(), tunnelSource(), mountedPaths(), kernelPackage(), addressTools())
})

// ConditionQueries returns the queries that run the conditions' scripts on a host.
func ConditionQueries(p *model.Index, host inventory.Host) []fact.Query {
	queries := make([]fact.Query, 0, len(HostConditions()))
	for _, c := range HostConditions() {
		if c.on != nil && !c.on(p.Inventory, host) {
			continue
		}
		q := fact.Query{Kind: fact.KindCondition, Name: c.Name, Script: c.Script}
		if c.args != nil {
			if q.Args = c.args(p, host); len(q.Args) == 0 {
				continue
			}
		}
		queries = append(queries, q)
	}
	return queries
}

// CheckConditions evaluates the output of the preflight scripts on a host. It returns the warnings
// if the risk argument is true, and otherwise the problems that block the apply.
func CheckConditions(p *model.Index, host inventory.Host, o model.Observation, risk bool) []model.Problem {
	var problems []model.Problem
	for _, c := range HostConditions() {
		lines, err := o.Facts.Condition(c.Name)
		lines = slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.HasPrefix(line, unknown) })
		if c.evaluate == nil || c.risk != risk || errors.Is(err, fact.ErrNotObserved) || len(lines) == 0 {
			continue
		}
		problems = append(problems, c.evaluate(p, host, lines, o.Facts.Host)...)
	}
	return problems
}
