package preflight

import (
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// defaultQuota is etcd's default limit on the database size, in bytes.
const defaultQuota = 2 << 30

// CheckEtcdSpace reports a problem if etcd rejects writes because its database has reached the
// quota. It reports nothing if the plan raises the quota, because that change fixes the problem.
func CheckEtcdSpace(p *model.Index, observed model.Observed) []model.Problem {
	found, err := observed.Cluster.EtcdMembers()
	if err != nil || !found.Full || raisesQuota(p, observed) {
		return nil
	}
	ctl := component.Etcdctl(p.Inventory)
	return []model.Problem{{Host: model.Cluster, Summary: "etcd's database has reached its quota (alarm NOSPACE): nothing can be written to the cluster",
		Hint: "raise the quota in the inventory, and apply: etcd { args = { \"quota-backend-bytes\" = 8589934592 } }. Or free up space manually, on a member:\n" +
			strings.Join([]string{
				ctl + " compact $(" + ctl + " endpoint status -w fields | sed -n 's/^\"Revision\" : //p')",
				ctl + " defrag --cluster && " + ctl + " alarm disarm",
			}, "\n")}}
}

// raisesQuota reports whether the plan raises the quota of any etcd member.
func raisesQuota(p *model.Index, observed model.Observed) bool {
	wanted := quotaIn(p.Inventory.Etcd.Args["quota-backend-bytes"])
	for _, h := range p.Inventory.With(inventory.RoleEtcd) {
		facts, ok := observed.Learnt(h.Name)
		if !ok {
			continue
		}
		file, err := facts.File(layout.EtcdConfig)
		if err == nil && file.HasContent && quotaIn(model.FlagIn(facts, layout.EtcdConfig, "ETCD_QUOTA_BACKEND_BYTES")) < wanted {
			return true
		}
	}
	return false
}

// EtcdQuota returns the inventory's limit on etcd's database size, in bytes.
func EtcdQuota(inv *inventory.Inventory) int64 { return quotaIn(inv.Etcd.Args["quota-backend-bytes"]) }

func quotaIn(text string) int64 {
	quota, err := strconv.ParseInt(text, 10, 64)
	if err != nil || quota == 0 {
		return defaultQuota
	}
	return quota
}
