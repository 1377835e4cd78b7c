package rolling

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// adjustKubeletRollouts extends the rolling updates of the kubelets whose version changes. For a
// minor upgrade, it adds a drain of the node.
//
// On a control-plane node, it also adds the health checks of the static pods, because the new
// kubelet may restart those pods. A kubelet identifies a static pod by a hash of its fields, and
// different kubelet versions may compute different hashes. For a minor upgrade, CheckTakenUp also
// makes apply stop those pods before it restarts the kubelet.
func (u updates) adjustKubeletRollouts() {
	if !upgrade.ChangesKubernetes(u.Upgrade) {
		return
	}
	pods := map[string][]*model.Rollout{} // static pod rollouts on running control-plane nodes
	for i := range u.Items {
		step := u.Items[i].Step
		if _, pod := step.Resource.(resource.StaticPod); pod && step.Rollout != nil && model.ControlPlaneRuns(u.Observed, step.Host) {
			pods[step.Host] = append(pods[step.Host], step.Rollout)
		}
	}
	for i := range u.Items {
		item := &u.Items[i]
		host := item.Step.Host
		version := model.KubeletVersion(u.Observed, host)
		if item.Step.Resource.ID() != layout.UnitID(layout.KubeletUnit) || item.Step.Rollout == nil || !item.Change.Changes() ||
			version == "" || version == u.Plan.Inventory.Cluster.Version {
			continue
		}
		rollout := *item.Step.Rollout // copy, because the plan must not change
		rollout.Before, rollout.After = slices.Clone(rollout.Before), slices.Clone(rollout.After)
		if u.Plan.DrainsForUpgrade(u.Observed, host) {
			rollout.Evacuate = host
		}
		if len(pods[host]) > 0 && inventory.MinorsBetween(version, u.Plan.Inventory.Cluster.Version) != 0 {
			rollout.After = append(rollout.After, resource.Check{
				Kind: resource.CheckTakenUp, Host: host, Process: resource.Process{Host: host, Pod: layout.APIServerPod},
				Text: "the kubelet of " + host + " is running its static pods",
			})
		}
		for _, pod := range pods[host] {
			rollout.Before = append(rollout.Before, pod.Before...)
			rollout.Drains = append(rollout.Drains, pod.Drains...)
			for _, check := range pod.After {
				if check.Kind != resource.CheckProcess { // don't require a new process, because the new kubelet may leave the pod running
					rollout.After = append(rollout.After, check)
				}
			}
		}
		item.Step.Rollout = &rollout
	}
}

// startedByKubelet reports whether a step is a static pod that the update of its kubelet starts
// first. That is the order of a downgrade, and an interrupted one may have left the pod stopped.
func (u updates) startedByKubelet(s model.Step, items map[model.StepID]*model.Item) bool {
	kubelet := items[model.NewStepID(s.Host, layout.UnitID(layout.KubeletUnit))]
	return upgrade.IsDowngrade(u.Upgrade) && s.Resource.ID().Kind() == resource.KindStaticPod &&
		kubelet != nil && kubelet.Change.Changes() && model.WasHealthy(s.Resource, u.Observed.Facts(s.Host))
}
