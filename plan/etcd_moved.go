package plan

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// movedMembers detects etcd members that kept their data and got new addresses. etcd stores its
// members' addresses, and changing them needs a quorum at the old addresses. Without that quorum,
// the only fix is to restore the latest data with the new addresses.
func (p *Plan) movedMembers(observed Observed) []Problem {
	inv := p.Inventory
	members := inv.With(inventory.RoleEtcd)
	list, _ := observed.Cluster.EtcdMembers() // empty if etcd does not answer
	var moved, withData []string
	for _, h := range members {
		facts, ok := observed.Learnt(h.Name)
		if !ok || !exists(facts, layout.MemberDirectory(inv)) {
			continue
		}
		withData = append(withData, h.Name)
		old, err := url.Parse(model.FlagIn(facts, layout.EtcdConfig, "ETCD_INITIAL_ADVERTISE_PEER_URLS"))
		updated := slices.ContainsFunc(list.Members, func(m fact.EtcdMember) bool { return slices.Contains(m.PeerURLs, peerURL(*h)) })
		if err == nil && !updated && model.FlagIn(facts, layout.EtcdConfig, "ETCD_NAME") == h.Name && lostAddress(*h, facts, old.Hostname()) {
			moved = append(moved, fmt.Sprintf("%s (%s → %s)", h.Name, old.Hostname(), h.Address))
		}
	}
	if 2*(len(members)-len(moved)) > len(members) {
		return nil
	}
	return []Problem{{Host: Cluster, Summary: "etcd's members have new addresses, and etcd can't work with the old ones: " + strings.Join(moved, ", "),
		Hint: "move the cluster. This command saves the latest data of these members as a backup, restores it with the new addresses and updates all hosts:\n" +
			p.restoreCommand("-from", strings.Join(withData, ","))}}
}

// lostAddress reports whether a host was configured with an address that it no longer has.
func lostAddress(h inventory.Host, facts fact.Set, configured string) bool {
	return configured != "" && configured != h.Address.String() && !slices.Contains(facts.Host.Addresses, configured)
}

var advertiseAddressFlag = regexp.MustCompile(`--advertise-address=([0-9a-f.:]+)`)

// apiServersMoved reports whether every API server is configured with an address that its
// host no longer has.
func (d *Delta) apiServersMoved() bool {
	masters := d.Plan.index().ControlPlane
	return len(masters) > 0 && !slices.ContainsFunc(masters, func(h *inventory.Host) bool {
		facts, _ := d.Observed.Learnt(h.Name)
		manifest, _ := facts.File(layout.ManifestPath(layout.APIServerPod)) // empty if it was not observed
		match := advertiseAddressFlag.FindSubmatch(manifest.Content)
		return match == nil || !lostAddress(*h, facts, string(match[1]))
	})
}

// controlPlaneGroups are the rolling updates that keep the API available.
var controlPlaneGroups = []string{model.GroupAPIServers, model.GroupControllers, model.GroupBalancers, model.GroupLocalBalancers, model.GroupVirtualIP, model.GroupControlPlaneRuntimes, model.GroupControlPlaneKubelets}

// restartsTogether reports whether an item is changed without a rolling update, because the API is
// down anyway. In a rolling update, each member would wait for peers that can't be healthy until
// they are changed too. Workers keep their rolling updates.
func (d *Delta) restartsTogether(item Item) bool {
	return slices.Contains(controlPlaneGroups, item.Step.Rollout.Group) && (d.Plan.restores != nil || d.apiServersMoved())
}

// replaceAPIServersWithKubelets marks the API server manifests that change while the API is
// down. See resource.StaticPod.WithKubelet.
func (d *Delta) replaceAPIServersWithKubelets() {
	for item, pod := range changesOfType[resource.StaticPod](d) {
		if pod.Name == layout.APIServerPod && item.Change.Action == resource.Update && d.restartsTogether(item) {
			pod.WithKubelet = true
			item.Step.Resource = pod
			if d.Upgrade == nil { // systemd would cancel one of two concurrent jobs; an upgrade has its own order
				item.Step.After = model.SortedIDs(append([]StepID{NewStepID(item.Step.Host, layout.UnitID(KubeletUnit))}, item.Step.After...))
			}
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Follows, Text: "restart: with the kubelet, which can't replace a pod while the API is down"})
		}
	}
}
