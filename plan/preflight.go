package plan

import (
	"slices"
	"time"

	"github.com/kinstall/kinstall/plan/internal/preflight"
)

// runPreflight runs the preflight checks. It also plans the changes of etcd's members and of the
// encryption keys, because planning them can report problems too.
func (d *Delta) runPreflight() {
	p, x, observed := d.Plan, d.Plan.index(), d.Observed
	var memberProblems, keyProblems []Problem
	var snapshotSize int64
	if p.restores == nil {
		d.members, memberProblems = memberChanges(p, observed)
	} else {
		snapshotSize = p.restores.Size
	}
	d.keys, keyProblems = keyChanges(p, observed)
	d.Problems = slices.Concat(
		preflight.CheckHosts(x, observed, d.Unreachable),
		preflight.CheckConnectivity(x, observed, d.Unreachable),
		preflight.CheckEtcdSpace(x, observed, snapshotSize),
		preflight.CheckIdentities(x, observed),
		memberProblems,
		keyProblems,
		preflight.CheckCAExpiry(x, observed, p.rotates),
		preflight.CheckDrains(x, observed),
		checkDepartures(p, observed, d.Leaving),
		d.Upgrade.check(p, observed),
	)
	if p.restores != nil {
		d.Problems = append(d.Problems, d.checkRestore()...)
	}
	if p.pki != nil {
		d.keyRecord, _ = p.KeyRecord(observed)
		d.Problems = append(d.Problems, d.checkKeysInUse()...)
	}
	d.Risks = slices.Concat(preflight.HostRisks(x, observed, d.Unreachable), preflight.DrainRisks(x, observed), preflight.IdlePolicies(x, observed), p.backupRisks())
}

// IdlePolicies warns about NetworkPolicies that no controller enforces. The API accepts them
// silently, so their authors believe that pods are isolated.
func (d *Delta) IdlePolicies() []Problem { return preflight.IdlePolicies(d.Plan.index(), d.Observed) }

// AuthoritiesEnding reports the CAs that have expired or expire soon.
func (d *Delta) AuthoritiesEnding() []Problem {
	return preflight.CheckCAExpiry(d.Plan.index(), d.Observed, d.Plan.rotates)
}

// Now returns the local machine's time at which the hosts were observed, or false if no host was
// reached.
func (d *Delta) Now() (time.Time, bool) { return preflight.LocalTime(d.Plan.index(), d.Observed) }

// ClocksOff reports clocks whose skew exceeds the inventory's limit.
func (d *Delta) ClocksOff() []Problem {
	return preflight.CheckClocks(d.Plan.index(), d.Observed, d.Unreachable)
}
