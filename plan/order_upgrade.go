package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// upgradeInOrder orders an upgrade so that the Kubernetes version skew policy always holds. First
// come etcd and the runtimes, then the images on all hosts, then the API servers. When all API
// servers are upgraded, the controller managers and schedulers follow, then the control-plane
// kubelets, then the worker kubelets. Each kube-proxy follows its kubelet.
//
// On a new control-plane node, the kubelet is installed before the API server that it runs. On a
// running one the order is reversed, and the API server's gate does not wait for the kubelet.
func (d *Delta) upgradeInOrder(o order) {
	if d.Upgrade == nil {
		return
	}
	inv := d.Plan.Inventory
	runtime := runtimeOf(inv)
	runtimes := map[resource.ID]bool{unitID(runtime.unit): true, unitID(runtime.criUnit): true}
	// Includes unreachable hosts, so that steps which depend on them don't start.
	steps := func(hosts []*inventory.Host, ids ...resource.ID) []StepID {
		var all []StepID
		for _, h := range hosts {
			for _, id := range ids {
				if d.Plan.look().has(h.Name, id) {
					all = append(all, NewStepID(h.Name, id))
				}
			}
		}
		return all
	}
	masters := inv.With(inventory.RoleMaster)
	servers := steps(masters, podID(apiServerPod))
	controllers := steps(masters, podID(controllerPod), podID(schedulerPod))
	kubelets := steps(masters, unitID(KubeletUnit))
	members := steps(inv.With(inventory.RoleEtcd), resource.ID(EtcdUnit))

	var before []StepID    // steps that API servers wait for
	var balancers []StepID // must be up to date before they can drain an API server
	balancer, balanced := balancerOf(inv)
	for _, item := range d.Items {
		id := item.Step.Resource.ID()
		_, image := item.Step.Resource.(resource.Image)
		_, orphan := item.Step.Resource.(resource.Orphan)
		switch {
		case !item.Change.Changes(), orphan: // orphans are removed after the upgrade
		case balanced && !balancer.asks(inv) && id == unitID(balancer.unit):
			balancers = append(balancers, item.Step.ID())
		case image:
			before = append(before, item.Step.ID())
		case runtimes[id]:
			before = append(before, item.Step.ID())
			o.wait(item.Step.ID(), members...)
		}
	}
	for _, item := range d.Items {
		id, host := item.Step.ID(), item.Step.Host
		h, stays := inv.Host(host)
		if _, orphan := item.Step.Resource.(resource.Orphan); orphan || !stays && host != Cluster {
			continue
		}
		switch item.Step.Resource.ID() {
		case podID(apiServerPod):
			o.wait(id, before...)
			switch {
			case !livingMaster(d.Observed, host): // a balancer may be waiting for this new API server
			case item.Change.Action == resource.Verify:
				// An interrupted apply left this server drained. The balancers add it back only
				// after it passes its health check.
				for _, balancer := range balancers {
					o.wait(balancer, id)
				}
			default:
				o.wait(id, balancers...)
			}
		case podID(controllerPod), podID(schedulerPod):
			o.wait(id, servers...)
		case unitID(KubeletUnit):
			switch {
			case !h.Has(inventory.RoleMaster):
				o.wait(id, kubelets...)
				o.wait(id, controllers...)
			case livingMaster(d.Observed, host):
				o.wait(id, controllers...)
				o.wait(id, servers...)
			}
		case unitID(kubeProxyUnit):
			o.wait(id, step(host, resource.Unit{Name: KubeletUnit})...)
			o.wait(id, servers...)
		}
		if gate, ok := item.Step.Resource.(resource.Gate); ok && gate.Kind == resource.CheckAPIServer && livingMaster(d.Observed, gate.Host) {
			kubelet := NewStepID(gate.Host, unitID(KubeletUnit))
			item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id StepID) bool { return id == kubelet })
		}
	}
}
