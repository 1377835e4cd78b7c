package etcd

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// movedMembers reports a problem if at least half of the etcd members kept their data but got new
// addresses. etcd stores its members' addresses, and can update them only while a quorum still runs
// at the old addresses. Without that quorum, the only fix is to restore the latest data with the
// new addresses.
func movedMembers(p *model.Index, observed model.Observed) []model.Problem {
	inv := p.Inventory
	members := inv.With(inventory.RoleEtcd)
	list, _ := observed.Cluster.EtcdMembers() // empty if etcd does not answer
	var moved, withData []string
	for _, h := range members {
		facts, ok := observed.Learnt(h.Name)
		if !ok || !model.Exists(facts, layout.MemberDirectory(inv)) {
			continue
		}
		withData = append(withData, h.Name)
		old, err := url.Parse(model.FlagIn(facts, layout.EtcdConfig, "ETCD_INITIAL_ADVERTISE_PEER_URLS"))
		updated := slices.ContainsFunc(list.Members, func(m fact.EtcdMember) bool { return slices.Contains(m.PeerURLs, PeerURL(*h)) })
		if err == nil && !updated && model.FlagIn(facts, layout.EtcdConfig, "ETCD_NAME") == h.Name && model.LostAddress(*h, facts, old.Hostname()) {
			moved = append(moved, fmt.Sprintf("%s (%s → %s)", h.Name, old.Hostname(), h.Address))
		}
	}
	if 2*(len(members)-len(moved)) > len(members) {
		return nil
	}
	return []model.Problem{{Code: "etcd-moved", Host: model.Cluster, Summary: "etcd's members have new addresses, and etcd can't work with the old ones: " + strings.Join(moved, ", "),
		Hint: "move the cluster. This command saves the latest data of these members as a backup, restores it with the new addresses and updates all hosts:\n" +
			model.RestoreCommand(p.Inventory, "-from", strings.Join(withData, ","))}}
}
