package apply

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Check is the first stage. It finds the version changes and runs the preflight checks, and returns
// a delta without items. databaseSize is the size of data that will replace etcd's, or 0. The CA
// replacedCA may expire soon.
func Check(v model.View, databaseSize int64, replacedCA string) *Delta {
	p, observed := v.Plan, v.Observed
	d := &Delta{View: v, Upgrade: upgrade.Of(p, observed), ReplacedCA: replacedCA, newest: upgrade.Newest(p, observed)}
	d.Problems = slices.Concat(
		preflight.CheckHosts(p, observed, v.Unreachable),
		preflight.CheckConnectivity(p, observed, v.Unreachable),
		preflight.CheckEtcdSpace(p, observed, databaseSize),
		preflight.CheckIdentities(p, observed),
		preflight.CheckCAExpiry(p, observed, replacedCA),
		preflight.CheckDrains(p, observed),
		CheckDepartures(p, observed, v.Leaving),
		upgrade.Check(d.Upgrade, p, observed),
	)
	if p.PKI != nil {
		d.keyRecord, _ = keys.Record(p, observed)
		d.Problems = append(d.Problems, keys.CheckInUse(p, observed, d.keyRecord)...)
	}
	d.Risks = slices.Concat(preflight.HostRisks(p, observed, v.Unreachable), preflight.DrainRisks(v), preflight.IdlePolicies(p, observed), preflight.InternetPorts(p.Inventory, observed),
		preflight.ReturningAdministrators(p, observed), preflight.NewEtcdProxies(p, observed))
	return d
}

// downgradeConflicts refuses the changes that need the usual order of an apply, which a downgrade
// reverses.
func (d *Delta) downgradeConflicts() []model.Problem {
	if !upgrade.IsDowngrade(d.Upgrade) {
		return nil
	}
	adds := slices.ContainsFunc(d.Plan.Hosts(), func(host string) bool {
		facts, reached := d.Observed.Learnt(host)
		h, _ := d.Plan.Host(host)
		return reached && (len(facts.Host.State.Resources) == 0 || h.Has(inventory.RoleMaster) && model.APIServerVersion().Found(d.Observed, host) == "")
	})
	if !adds && len(d.Leaving)+len(d.Members)+len(d.Keys) == 0 {
		return nil
	}
	return []model.Problem{{Code: "downgrade-conflict", Host: model.Cluster, Summary: "a downgrade can't be combined with adding or removing hosts or etcd members, or with a change of encryption keys",
		Hint: "make these changes in a separate apply"}}
}
