package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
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
func (d *Delta) adjustKubeletRollouts() {
	if !d.Upgrade.kubernetes() {
		return
	}
	pods := map[string][]*Rollout{} // static pod rollouts on running control-plane nodes
	for i := range d.Items {
		step := d.Items[i].Step
		if _, pod := step.Resource.(resource.StaticPod); pod && step.Rollout != nil && model.ControlPlaneRuns(d.Observed, step.Host) {
			pods[step.Host] = append(pods[step.Host], step.Rollout)
		}
	}
	for i := range d.Items {
		item := &d.Items[i]
		host := item.Step.Host
		version := model.KubeletVersion(d.Observed, host)
		if item.Step.Resource.ID() != layout.UnitID(KubeletUnit) || item.Step.Rollout == nil || !item.Change.Changes() ||
			version == "" || version == d.Plan.Inventory.Cluster.Version {
			continue
		}
		rollout := *item.Step.Rollout // copy, because the plan must not change
		rollout.Before, rollout.After = slices.Clone(rollout.Before), slices.Clone(rollout.After)
		if d.Plan.index().DrainsForUpgrade(d.Observed, host) {
			rollout.Evacuate = host
		}
		if len(pods[host]) > 0 && inventory.MinorsBetween(version, d.Plan.Inventory.Cluster.Version) != 0 {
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
