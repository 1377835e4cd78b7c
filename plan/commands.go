package plan

import (
	"cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/migrate"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/reboot"
	"github.com/kinstall/kinstall/plan/internal/renew"
	"github.com/kinstall/kinstall/plan/internal/reset"
	"github.com/kinstall/kinstall/plan/internal/restore"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/internal/rotate"
	"github.com/kinstall/kinstall/plan/internal/takeover"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// This file connects each command to its planner. No other code imports the planners' packages.

// planner returns the planner of the plan's command.
func (p *Plan) planner() apply.Planner {
	if p.command == nil {
		return takeover.Planner{Planner: migrate.Planner{}}
	}
	return p.command
}

func (p *Plan) with(command apply.Planner) *Plan {
	other := p.clone()
	other.command = command
	return other
}

// Diff compares the plan with the observed state.
func (p *Plan) Diff(observed Observed) *Delta {
	v := model.View{Plan: p.index(), Observed: observed, Unreachable: p.index().Unreachable(observed)}
	if p.Dismantles() {
		return p.delta(p.command.Diff(v))
	}
	if problem := p.CheckPKI(observed); problem != nil {
		return &Delta{Plan: p, Observed: observed, Unreachable: v.Unreachable, Problems: []Problem{*problem}}
	}
	v.Leaving = p.Departures(observed)
	d := p.planner().Diff(v)
	d.RefuseWrongMachines()
	return p.delta(d)
}

// CheckPKI compares the local pki directory with the cluster. It returns a problem if the directory
// is missing, outdated or from another cluster. The caller must then stop planning: with such a
// directory, kinstall can't authenticate to the cluster, and would plan to replace the cluster's
// keys. A running kubeadm cluster that was not imported gets its own message.
func (p *Plan) CheckPKI(observed Observed) *Problem {
	if problem := takeover.Refusal(p.index(), observed); problem != nil {
		return problem
	}
	return keys.CheckPKI(p.index(), observed)
}

// CheckRecovery returns a problem if `kinstall recover` could bring back a retired key or an outdated
// lock file.
func (p *Plan) CheckRecovery(observed Observed) *Problem {
	return cmp.Or(keys.CheckRecovery(p.index(), observed), reverted.CheckRecovery(p.index(), observed))
}

// commandQueries returns the queries for a host that do not depend on the planner.
func (p *Plan) commandQueries(h inventory.Host) []fact.Query {
	if p.Dismantles() {
		return nil
	}
	return append(takeover.Queries(p.Inventory, h), p.asks...)
}

// Rotate returns a copy of the plan for use while the named CA is rotated. Normally a CA that
// expires soon blocks the apply. The copy skips that check for this CA, because the rotation
// replaces it.
func (p *Plan) Rotate(ca string) *Plan {
	return p.with(takeover.Planner{Planner: rotate.New(ca), Command: "a rotation"})
}

// RenewalsOnly returns a plan that reissues the certificates that are due. It applies no other
// change, and is not recorded in the apply history.
func (p *Plan) RenewalsOnly() *Plan { return p.renewing(renew.Planner{}) }

// RenewNow is like RenewalsOnly, but also reissues the certificates that are not due.
func (p *Plan) RenewNow() *Plan { return p.renewing(renew.Planner{All: true}) }

func (p *Plan) renewing(planner renew.Planner) *Plan {
	other := p.with(takeover.Afterwards{Planner: planner, Command: "a renewal"})
	other.inputs.Fingerprints = nil
	return other
}

// Restore returns a plan that replaces the data of all etcd members with a snapshot. Everything
// else is planned as usual, except that no host is removed.
func (p *Plan) Restore(s resource.Snapshot) *Plan {
	return p.with(takeover.Planner{Planner: restore.Planner{Snapshot: s}, Command: "a restore"})
}

// Reset returns a plan that also restores removed hosts to their original state. The reset applies
// to the hosts that were removed from the inventory, and to the given hosts. The plan's inventory
// must not list the given hosts.
func (p *Plan) Reset(hosts []inventory.Host, how resource.Reset) *Plan {
	return p.with(takeover.Planner{Planner: reset.NewHosts(hosts, how, takeover.CheckReset)})
}

// Dismantle returns a plan that uninstalls a whole cluster and restores all hosts to their original
// state. It works even if the cluster is down.
func Dismantle(inv *inventory.Inventory, how resource.Reset) *Plan {
	p := &Plan{Inventory: inv, command: reset.Cluster{How: how, Check: takeover.CheckReset}}
	for _, h := range inv.Hosts {
		p.Steps = append(p.Steps, Step{Host: h.Name, Resource: how})
	}
	return p
}

// Dismantles reports whether the plan uninstalls the whole cluster.
func (p *Plan) Dismantles() bool {
	_, is := p.command.(reset.Cluster)
	return is
}

// RebootOptions are the options of a rolling reboot.
type RebootOptions = reboot.Options

// Reboot returns a plan that reboots hosts and applies no other change. Besides the selected hosts,
// the plan covers all hosts that serve the API, because the health checks need them.
func (p *Plan) Reboot(o RebootOptions) *Plan {
	planner := reboot.Planner{Options: o}
	other := p.Limit(planner.Covered(p.Inventory)).CheckReboots().with(takeover.Afterwards{Planner: planner, Command: "a rolling reboot"})
	other.inputs.Fingerprints = nil
	return other
}

// CheckReboots returns a plan that also sends fact.RebootQuery to each host.
func (p *Plan) CheckReboots() *Plan { return p.Ask(fact.RebootQuery()) }

// Ask returns a plan that sends these queries to each host, in addition to those of its steps. They
// replace the queries of an earlier call.
func (p *Plan) Ask(queries ...fact.Query) *Plan {
	other := p.clone()
	other.asks = queries
	return other
}

// Reboots reports whether the plan is a rolling reboot.
func (p *Plan) Reboots() bool {
	wrapped, _ := p.command.(takeover.Afterwards)
	_, is := wrapped.Planner.(reboot.Planner)
	return is
}

// TakeoverEnd is one of the two ways to end a takeover from kubeadm.
type TakeoverEnd string

// The values of TakeoverEnd. Each is also the flag of `kinstall import` that selects it.
const (
	TakeoverRollback TakeoverEnd = "rollback" // kubeadm's files run the cluster again
	TakeoverFinalize TakeoverEnd = "finalize" // kubeadm's files and objects are deleted
)

// EndTakeover returns a plan that only rolls back or finalizes a takeover. It does not apply the
// inventory, and is not recorded in the apply history.
func (p *Plan) EndTakeover(end TakeoverEnd) *Plan {
	other := p.with(takeover.Ending{Rollback: end == TakeoverRollback})
	other.inputs.Fingerprints = nil
	return other
}

// Adopt makes the hosts of an imported cluster count as installed and running. Call it when the
// hosts have been observed, before any other use of their facts. It returns the hosts that got a
// state in place of their missing state file. It does nothing unless the inventory is imported.
func (p *Plan) Adopt(observed Observed) []string {
	if p.Dismantles() {
		return nil
	}
	return takeover.Of(p.index()).Adopt(observed)
}
