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

// movedMembers reports a problem if at least half of the etcd members kept their data but got new
// addresses. etcd stores its members' addresses, and can update them only while a quorum still runs
// at the old addresses. Without that quorum, the only fix is to restore the latest data with the
// new addresses.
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

// lostAddress reports whether the configured address is outdated: it is neither the host's address
// in the inventory nor an address of the host's interfaces.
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

// controlPlaneGroups are the rolling update groups whose services the Kubernetes API depends on.
var controlPlaneGroups = []string{model.GroupAPIServers, model.GroupControllers, model.GroupBalancers, model.GroupLocalBalancers, model.GroupVirtualIP, model.GroupControlPlaneRuntimes, model.GroupControlPlaneKubelets}

// restartsTogether reports whether a control-plane service restarts on all hosts at once, without a
// rolling update. This happens during a restore and after all API servers got new addresses, when
// the API is down anyway.
//
// A rolling update could never start then: each instance would wait for the other instances to be
// healthy, and they need the same change first. Services on workers still get rolling updates.
func (d *Delta) restartsTogether(item Item) bool {
	return slices.Contains(controlPlaneGroups, item.Step.Rollout.Group) && (d.Plan.restores != nil || d.apiServersMoved())
}

// replaceAPIServersWithKubelets makes the apply restart the kubelet when an API server's manifest
// changes while the API is down. Without the restart, the kubelet may never replace the pod. See
// resource.StaticPod.WithKubelet.
func (d *Delta) replaceAPIServersWithKubelets() {
	for item, pod := range changesOfType[resource.StaticPod](d) {
		if pod.Name == layout.APIServerPod && item.Change.Action == resource.Update && d.restartsTogether(item) {
			pod.WithKubelet = true
			item.Step.Resource = pod
			// Wait for the kubelet's own step, which may restart the kubelet too. systemd would
			// cancel one of two concurrent restarts. An upgrade orders these steps itself.
			if d.Upgrade == nil {
				item.Step.After = model.SortedIDs(append([]StepID{NewStepID(item.Step.Host, layout.UnitID(KubeletUnit))}, item.Step.After...))
			}
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Follows, Text: "restart: with the kubelet, which can't replace a pod while the API is down"})
		}
	}
}
