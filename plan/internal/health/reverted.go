package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/reverted"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// reconnection is how long a kubelet may need to list its pods again after an outage of the API.
const reconnection = 150 * time.Second

// revertedHosts reports the hosts that went back in time, and repairs the clients of a reverted etcd.
func (j *judge) revertedHosts() {
	members, back := j.Plan.Inventory.With(inventory.RoleEtcd), map[string]bool{}
	for _, host := range j.Plan.HostNames {
		if why := reverted.Evidence(j.View, host); why != "" {
			back[host] = true
			j.report(reverted.CodeHost, host, "went back in time: "+why, j.revertedHint(host)+"; see docs/guides/disaster-recovery.md#revert-a-vm-snapshot")
		}
	}
	if len(members) == 0 || !j.Plan.Inventory.Kubernetes() || etcd.NeedsRestore(j.View) != nil {
		return
	}
	why := j.lostWrites()
	if why == "" && !slices.ContainsFunc(members, func(h *inventory.Host) bool { return !back[h.Name] }) {
		why = "so did all etcd members"
	}
	if why == "" {
		return
	}
	summary := "the control plane went back in time, and running clients miss its changes: " + why
	var names []string // restore selects the member with the newest data
	for _, h := range members {
		names = append(names, h.Name)
	}
	own := "Restart your own controllers afterwards, or run `" + model.RestoreCommand(j.Plan.Inventory, "-from", strings.Join(names, ",")) + "`, which keeps the present data and makes all clients reload it"
	if step := j.restartClients("restart: its cache is newer than etcd's data"); step != nil {
		j.reportRepair("etcd-reverted", model.Cluster, summary, step, "restarts the kubelets, kube-proxy and CoreDNS, which stops the pods that the API no longer has. "+own)
	} else {
		j.report("etcd-reverted", model.Cluster, summary, "run `kinstall apply "+model.ShellWord(j.Plan.Inventory.Path)+"`. "+own)
	}
}

// revertedHint says how to bring a host forward.
func (j *judge) revertedHint(host string) string {
	inv := j.Plan.Inventory
	if etcd.NeedsRestore(j.View) != nil {
		return "a restore brings it forward"
	}
	hint := "`kinstall apply " + model.ShellWord(inv.Path) + "` brings it forward"
	// A member panics if the leader remembers a longer log for it. That may not have happened yet.
	if h, ok := inv.Host(host); ok && h.Has(inventory.RoleEtcd) && len(inv.With(inventory.RoleEtcd)) > 1 {
		hint += ", unless its etcd member crashes because of the old data. In that case, first follow the hint that status or the apply prints for the crash"
	}
	return hint
}

// lostWrites returns the evidence of the kubelets that etcd has lost writes, or "".
func (j *judge) lostWrites() string {
	for _, pod := range j.found.Forgotten {
		if pod.Future {
			return fmt.Sprintf("the kubelet of %s has pod %s from a revision that etcd has not reached", pod.Node, pod.Name)
		}
		// A kubelet never misses a deletion, unless etcd has restarted without the pod.
		if j.hasReconnected(pod.Node) && j.etcdStartedWithin(min(pod.Age, j.unitUptime(pod.Node, layout.KubeletUnit))) {
			return fmt.Sprintf("%s runs pod %s, which etcd no longer has", pod.Node, pod.Name)
		}
	}
	return ""
}

// etcdStartedWithin reports whether all members are running, and none for longer than age.
func (j *judge) etcdStartedWithin(age time.Duration) bool {
	members := j.Plan.Inventory.With(inventory.RoleEtcd)
	return len(members) > 0 && !slices.ContainsFunc(members, func(h *inventory.Host) bool { return j.unitUptime(h.Name, layout.EtcdService) > age })
}

// hasReconnected reports whether a node's kubelet is running, and has had the time to read its pods.
func (j *judge) hasReconnected(name string) bool {
	node, _ := j.Observed.Cluster.Node(name)
	kubelet, _ := j.Observed.Facts(name).Unit(layout.KubeletUnit)
	api, _ := j.uptime(layout.APIServerPod)
	return node.Ready && kubelet.Running() && kubelet.Age > fact.Settling && (api > reconnection || api > kubelet.Age)
}

// restartClients restarts the components that watch the API, and returns the last of those steps.
func (j *judge) restartClients(reason string) (last *model.Item) {
	var units []model.StepID
	for _, h := range j.Plan.Inventory.Nodes() {
		if h.Has(inventory.RoleEtcd) {
			continue // its processes went back together with etcd
		}
		for _, unit := range []string{layout.KubeletUnit, layout.KubeProxyUnit} {
			if item := j.restart(model.NewStepID(h.Name, layout.UnitID(unit)), reason); item != nil {
				last, units = item, append(units, item.Step.ID())
			}
		}
		for _, pod := range []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod} {
			if item := j.item(model.NewStepID(h.Name, layout.PodID(pod))); item != nil {
				j.restartPod(item, pod, reason)
			}
		}
	}
	if last == nil {
		return nil
	}
	for _, item := range j.Items {
		if o, ok := item.Step.Resource.(resource.Object); ok && !o.Addon && o.Kind == "DaemonSet" && o.Name != component.NetworkCheck {
			j.restart(item.Step.ID(), reason)
		}
	}
	if dns := j.restart(model.NewStepID(model.Cluster, component.DNSDeployment), reason); dns != nil {
		dns.Step.After, last = model.SortedIDs(append(units, dns.Step.After...)), dns
	}
	return last
}

// stalledKubelets restarts the kubelets that are Ready, but no longer receive the changes of their pods.
func (j *judge) stalledKubelets() {
	reported := map[string]bool{}
	report := func(pods []fact.DisputedPod, format string) {
		for _, pod := range pods {
			if reported[pod.Node] || !j.hasReconnected(pod.Node) {
				continue
			}
			reported[pod.Node] = true
			j.restartUnit("kubelet-stalled", pod.Node, layout.KubeletUnit, fmt.Sprintf(format, pod.Name), "does not receive the changes of its pods")
		}
	}
	report(j.found.Unclaimed, "new pods can't start: its kubelet has not picked up pod %s for over a minute")
	report(j.found.Forgotten, "its kubelet runs pod %s, which the API does not have")
	// If etcd went back in time, the other clients are stalled too, and no check would show it.
	if slices.ContainsFunc(j.Plan.Inventory.Nodes(), func(h *inventory.Host) bool {
		return reported[h.Name] && !h.Has(inventory.RoleEtcd) && j.etcdStartedWithin(j.unitUptime(h.Name, layout.KubeletUnit))
	}) {
		if j.restartClients("restart: its cache may be outdated, because a kubelet stalled after a restart of etcd") != nil {
			j.Health[len(j.Health)-1].Hint += ". Because etcd has restarted, the apply also restarts the other Kubernetes components that may be stalled"
		}
	}
}
