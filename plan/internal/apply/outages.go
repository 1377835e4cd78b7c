package apply

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// apiOutages reports restarts that make the API unavailable because no other instance takes over.
func (d *Delta) apiOutages() []model.DestructiveChange {
	if !d.Plan.Inventory.Kubernetes() {
		return nil
	}
	var all []model.DestructiveChange
	for _, item := range d.Items {
		if !item.Change.Changes() {
			continue
		}
		if cause := d.outageCause(item); cause != "" {
			all = append(all, model.DestructiveChange{Code: "api-outage", Impact: inventory.ImpactAPIOutage, Summary: "the API is unavailable while " + cause})
		}
	}
	return all
}

// interruptsControllers reports whether a controller manager or scheduler may lose its Lease. Each
// uses only its own node's API server, so this can happen while the API stays available.
func (d *Delta) interruptsControllers() bool {
	return !d.ReplacesData && (len(d.apiOutages()) > 0 || slices.ContainsFunc(d.Turns, func(t rolling.Turn) bool {
		return t.Group == model.GroupAPIServers || t.Group == model.GroupControlPlaneRuntimes
	}))
}

// InterruptedLeases returns the names of the leader election Leases that may expire while this
// delta makes an API server unavailable. It omits a component that does not use its default Lease.
func (d *Delta) InterruptedLeases() []string {
	if !d.interruptsControllers() {
		return nil
	}
	return d.leases()
}

// InterruptedControllers returns the controller managers and schedulers that may exit while this
// delta makes an API server unavailable. Those that were already unhealthy are left to their own steps.
func (d *Delta) InterruptedControllers() []resource.Process {
	if !d.interruptsControllers() {
		return nil
	}
	var all []resource.Process
	for _, h := range d.Plan.Inventory.With(inventory.RoleMaster) {
		for _, name := range []string{layout.ControllerPod, layout.SchedulerPod} {
			if pod, err := d.Observed.Facts(h.Name).Pod(name); err == nil && pod.Trouble() == "" {
				all = append(all, resource.Process{Host: h.Name, Pod: name})
			}
		}
	}
	return all
}

// leases returns the Leases of the controller manager and the scheduler, unless the user's flags
// rename them or turn them off.
func (d *Delta) leases() []string {
	var names []string
	if health.UsesDefaultLease(d.Plan.Inventory.ControllerManager.Args) {
		names = append(names, layout.ControllerPod)
	}
	if health.UsesDefaultLease(d.Plan.Inventory.Scheduler.Args) {
		names = append(names, layout.SchedulerPod)
	}
	return names
}

// outageCause says how an item interrupts the API, or returns "" if it does not.
func (d *Delta) outageCause(item model.Item) string {
	host, id := item.Step.Host, item.Step.Resource.ID()
	if _, orphan := item.Step.Resource.(resource.Orphan); orphan {
		shared := slices.ContainsFunc(component.BalancerKinds, func(b component.BalancerKind) bool { return !b.Local && b.Unit != "" && id == layout.UnitID(b.Unit) })
		if next, _ := component.BalancerOf(d.Plan.Inventory); shared && !next.Local && next.Unit != "" && d.Plan.Has(host, layout.UnitID(next.Unit)) && d.soleBalancer(host) {
			return "the load balancer on " + host + " is replaced"
		}
		return ""
	}
	if !restarts(item) || !model.IsRunning(item.Step.Resource, d.Observed.Facts(host)) {
		return ""
	}
	h, _ := d.Plan.Host(host)
	switch {
	case id == layout.PodID(layout.APIServerPod):
		return d.apiServerOutage(h, "restarts")
	case id == layout.UnitID(layout.DockerUnit) && h.Has(inventory.RoleMaster) && !h.Runtime.LiveRestore:
		return d.apiServerOutage(h, "restarts with Docker")
	case id == layout.EtcdUnit && etcd.Voters(d.View) == 1:
		return fmt.Sprintf("the only etcd member, on %s, restarts", host)
	case id == layout.EtcdUnit && etcd.Voters(d.View) == 2:
		return fmt.Sprintf("etcd on %s restarts: one of two members is not a quorum", host)
	case item.Step.Rollout != nil && item.Step.Rollout.Group == model.GroupBalancers && d.soleBalancer(host):
		return fmt.Sprintf("the load balancer on %s restarts", host)
	}
	return ""
}

// restarts reports whether an item restarts a process. An update of a static pod
// counts if the content of its manifest changes, because the kubelet then restarts the pod.
func restarts(item model.Item) bool {
	if _, pod := item.Step.Resource.(resource.StaticPod); pod && item.Change.Action == resource.Update {
		return item.Change.Text != nil || len(item.Change.Fields) == 0
	}
	return item.Change.Action == resource.Restart
}

func (d *Delta) apiServerOutage(h inventory.Host, verb string) string {
	// A host that -limit excludes is assumed to have a running API server.
	otherServes := func(other *inventory.Host) bool {
		pod, err := d.Observed.Facts(other.Name).Pod(layout.APIServerPod)
		return other.Name != h.Name && (!d.Plan.Covers(other.Name) || err == nil && pod.Running)
	}
	switch endpoint := d.Plan.Inventory.Cluster.Endpoint; {
	case !slices.ContainsFunc(d.Plan.ControlPlane, otherServes):
		return fmt.Sprintf("the only running API server, on %s, %s", h.Name, verb)
	case endpoint.Address == h.Address && endpoint.Port == layout.APIServerPort:
		return fmt.Sprintf("the API server on %s %s: cluster.endpoint points to it", h.Name, verb)
	}
	return ""
}

// soleBalancer reports whether clients reach the API only through the load balancer on a host.
func (d *Delta) soleBalancer(host string) bool {
	inv := d.Plan.Inventory
	h, _ := d.Plan.Host(host)
	return inv.LoadBalancer != nil && (len(inv.LoadBalancer.Hosts) == 1 || inv.Cluster.Endpoint.Address == h.Address)
}
