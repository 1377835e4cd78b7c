package restore

import (
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
)

// catchesUp reports whether an upgrade only gives etcd members and reverted hosts the versions that
// the other hosts already run. A restore must do that, because an apply needs a working etcd.
// Members need no proof of a revert, because an interrupted restore may have overwritten it.
// If an apply would be refused, all hosts may catch up.
func catchesUp(v model.View, u *upgrade.Upgrade) bool {
	if u == nil || slices.ContainsFunc(u.Software, func(s upgrade.Upgraded) bool {
		readsData := s.Name == upgrade.Kubernetes || s.Name == "etcd"
		return !s.Begun || readsData && inventory.CompareVersions(s.From[len(s.From)-1], s.To) > 0
	}) {
		return false
	}
	if etcd.NeedsRestore(v) != nil {
		return true
	}
	others := v.Observed
	others.Hosts = maps.Clone(others.Hosts)
	for _, h := range v.Plan.Inventory.Hosts {
		if h.Has(inventory.RoleEtcd) || reverted.Evidence(v, h.Name) != "" {
			delete(others.Hosts, h.Name)
		}
	}
	return upgrade.Of(v.Plan, others) == nil
}

// concernsRollingUpgrade reports whether a problem applies only to a rolling upgrade. A restore builds
// new data directories, and starts the kubelets before the API servers.
func concernsRollingUpgrade(p model.Problem) bool {
	return p.Code == "etcd-patch-first" || p.Code == "upgrade-kubelet-stopped"
}

func catchUpRisk(u *upgrade.Upgrade) model.Problem {
	var versions []string
	for _, s := range u.Software {
		versions = append(versions, s.Name+" "+s.To)
	}
	return model.Problem{Code: "restore-upgrades", Host: model.Cluster,
		Summary: "the hosts with other versions get " + model.Enumerate(versions) + " without a drain, so their containers may restart"}
}
