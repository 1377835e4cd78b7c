package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// etcdGateID is the ID of the gate that checks the whole etcd cluster.
const etcdGateID resource.ID = "gate:etcd"

// livingMaster reports whether a control-plane node has a running kubelet and an API server of a
// known version.
func livingMaster(o Observed, host string) bool {
	unit, err := o.Facts(host).Unit(KubeletUnit)
	return err == nil && unit.Running() && serverProgram().found(o, host) != ""
}

// evacuates reports whether a node is drained before its kubelet changes, as Kubernetes requires
// for a minor upgrade. The only node of a cluster is not drained, because its pods can't move. A
// NotReady node is not drained, because nothing there would terminate the pods.
func (p *index) evacuates(o Observed, host string) bool {
	version := kubeletFound(o, host)
	node, err := o.Cluster.Node(host)
	return version != "" && p.Inventory.Rollout.Drain && inventory.MinorsBetween(version, p.Inventory.Cluster.Version) != 0 &&
		len(p.Inventory.Nodes()) > 1 && err == nil && node.Ready
}

// kubelets adjusts the rollouts of kubelets that change version. For a minor upgrade it drains the
// node. A kubelet identifies static pods by a hash of their fields, which differs between versions.
// Upgrading a control-plane kubelet may therefore restart the control plane on that node, so it
// also gets the static pods' checks.
func (d *Delta) kubelets() {
	if !d.Upgrade.kubernetes() {
		return
	}
	pods := map[string][]*Rollout{} // static pod rollouts on running control-plane nodes
	for i := range d.Items {
		step := d.Items[i].Step
		if _, pod := step.Resource.(resource.StaticPod); pod && step.Rollout != nil && livingMaster(d.Observed, step.Host) {
			pods[step.Host] = append(pods[step.Host], step.Rollout)
		}
	}
	for i := range d.Items {
		item := &d.Items[i]
		host := item.Step.Host
		version := kubeletFound(d.Observed, host)
		if item.Step.Resource.ID() != unitID(KubeletUnit) || item.Step.Rollout == nil || !item.Change.Changes() ||
			version == "" || version == d.Plan.Inventory.Cluster.Version {
			continue
		}
		rollout := *item.Step.Rollout // copy, because the plan must not change
		rollout.Before, rollout.After = slices.Clone(rollout.Before), slices.Clone(rollout.After)
		if d.Plan.look().evacuates(d.Observed, host) {
			rollout.Evacuate = host
		}
		if len(pods[host]) > 0 && inventory.MinorsBetween(version, d.Plan.Inventory.Cluster.Version) != 0 {
			rollout.After = append(rollout.After, resource.Check{
				Kind: resource.CheckTakenUp, Host: host, Process: resource.Process{Host: host, Pod: apiServerPod},
				Text: "the kubelet of " + host + " has taken up its static pods",
			})
		}
		for _, pod := range pods[host] {
			rollout.Before = append(rollout.Before, pod.Before...)
			rollout.Drains = append(rollout.Drains, pod.Drains...)
			for _, check := range pod.After {
				if check.Kind != resource.CheckProcess { // the pod may keep its old process
					rollout.After = append(rollout.After, check)
				}
			}
		}
		item.Step.Rollout = &rollout
	}
}
