package preflight

import (
	"fmt"
	"math"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// quotaMargin is the space that must be free below a new quota, in bytes. It is the size of etcd's
// largest request by default. etcd raises the alarm NOSPACE if a write does not fit.
const quotaMargin = 1536 << 10

// CheckEtcdSpace reports a problem if etcd would reject writes after the apply, because its
// database does not fit into the quota. snapshotSize is the size of the database that a restore
// installs, or 0.
func CheckEtcdSpace(p *model.Index, observed model.Observed, snapshotSize int64) []model.Problem {
	found, _ := observed.Cluster.EtcdMembers() // empty if etcd does not answer
	size, wanted := snapshotSize, component.ParseQuota(p.Inventory.Etcd.Args["quota-backend-bytes"])
	for _, m := range found.Members {
		size = max(size, m.Size)
	}
	raised, lowered := quotaChange(p, observed, wanted)
	if size > 0 && wanted > 0 && size+quotaMargin > wanted && (raised || lowered || snapshotSize > 0) {
		return []model.Problem{{Code: "etcd-quota-too-small", Host: model.Cluster, Summary: fmt.Sprintf("etcd's quota of %d bytes is too small for its database of %d bytes, and would make the cluster read-only", wanted, size),
			Hint: fmt.Sprintf("set \"quota-backend-bytes\" in etcd { args } to %d or more", 2*size+quotaMargin)}}
	}
	if !found.Full || raised || etcd.Defragmentation(p, observed) != nil {
		return nil
	}
	ctl := component.Etcdctl(p.Inventory)
	return []model.Problem{{Code: "etcd-full", Host: model.Cluster, Summary: "etcd's database has reached its quota (alarm NOSPACE): nothing can be written to the cluster",
		Hint: "raise the quota in the inventory, and apply: etcd { args = { \"quota-backend-bytes\" = 8589934592 } }. Or free up space manually, on a member:\n" +
			strings.Join([]string{
				ctl + " compact $(" + ctl + " endpoint status -w fields | sed -n 's/^\"Revision\" : //p')",
				ctl + " defrag --cluster && " + ctl + " alarm disarm",
			}, "\n")}}
}

// quotaChange reports whether the wanted quota is above or below the quota of any etcd member.
func quotaChange(p *model.Index, observed model.Observed, wanted int64) (raised, lowered bool) {
	limit := func(quota int64) int64 {
		if quota < 0 { // a negative value disables the quota
			return math.MaxInt64
		}
		return quota
	}
	for _, h := range p.Inventory.With(inventory.RoleEtcd) {
		facts, _ := observed.Learnt(h.Name)
		if file, err := facts.File(layout.EtcdConfig); err == nil && file.HasContent {
			current := limit(component.ParseQuota(model.FlagIn(facts, layout.EtcdConfig, "ETCD_QUOTA_BACKEND_BYTES")))
			raised, lowered = raised || current < limit(wanted), lowered || current > limit(wanted)
		}
	}
	return raised, lowered
}

// EtcdQuota returns the inventory's limit on etcd's database size, in bytes.
func EtcdQuota(inv *inventory.Inventory) int64 {
	return component.ParseQuota(inv.Etcd.Args["quota-backend-bytes"])
}
