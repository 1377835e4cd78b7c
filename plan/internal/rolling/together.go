package rolling

import (
	"regexp"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

var advertiseAddressFlag = regexp.MustCompile(`--advertise-address=([0-9a-f.:]+)`)

// apiServersMoved reports whether every API server is configured with an address that its
// host no longer has.
func (u updates) apiServersMoved() bool {
	masters := u.Plan.ControlPlane
	return len(masters) > 0 && !slices.ContainsFunc(masters, func(h *inventory.Host) bool {
		facts, _ := u.Observed.Learnt(h.Name)
		manifest, _ := facts.File(layout.ManifestPath(layout.APIServerPod)) // empty if it was not observed
		match := advertiseAddressFlag.FindSubmatch(manifest.Content)
		return match == nil || !model.LostAddress(*h, facts, string(match[1]))
	})
}

// controlPlaneGroups are the rolling update groups whose services the Kubernetes API depends on.
var controlPlaneGroups = []string{model.GroupEtcdProxies, model.GroupAPIServers, model.GroupControllers, model.GroupBalancers, model.GroupLocalBalancers, model.GroupVirtualIP, model.GroupControlPlaneRuntimes, model.GroupControlPlaneKubelets}

// restartsTogether reports whether a control-plane service restarts on all hosts at once, without a
// rolling update. This happens when the API is down anyway.
//
// A rolling update could never start then: each instance would wait for the other instances to be
// healthy, and they need the same change first. Services on workers still get rolling updates.
//
// The same holds for the services of a host whose CAs were replaced. They serve nobody, and none can
// pass its health check until all of them have the new files.
func (u updates) restartsTogether(item model.Item) bool {
	if replaced := u.replacedKeys[item.Step.Host]; len(replaced) > 0 {
		return item.Step.Rollout.Group != model.GroupEtcd || slices.Contains(replaced, layout.AuthorityEtcd)
	}
	return slices.Contains(controlPlaneGroups, item.Step.Rollout.Group) && u.APIDown
}

// replaceAPIServersWithKubelets makes the apply restart the kubelet when an API server's manifest
// changes while the API is down. Without the restart, the kubelet may never replace the pod. See
// resource.StaticPod.WithKubelet.
func (u updates) replaceAPIServersWithKubelets() {
	for item, pod := range model.ChangesOf[resource.StaticPod](u.Items) {
		if pod.Name == layout.APIServerPod && item.Change.Action == resource.Update && u.restartsTogether(item) {
			pod.WithKubelet = true
			item.Step.Resource = pod
			// Wait for the kubelet's own step, which may restart the kubelet too. systemd would
			// cancel one of two concurrent restarts. An upgrade orders these steps itself.
			if u.Upgrade == nil {
				item.Step.After = model.SortedIDs(append([]model.StepID{model.NewStepID(item.Step.Host, layout.UnitID(layout.KubeletUnit))}, item.Step.After...))
			}
			item.Change.Reasons = append(item.Change.Reasons, resource.Reason{Cause: resource.Follows, Text: "restart: with the kubelet, which can't replace a pod while the API is down"})
		}
	}
}
