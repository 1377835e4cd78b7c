package plan

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// apiOutages reports restarts that make the API unavailable because no other instance takes over.
func (d *Delta) apiOutages() []DestructiveChange {
	if !d.Plan.Inventory.Kubernetes() || d.Plan.Dismantles() || d.Plan.restores != nil {
		return nil // a reset or restore reports its own outage
	}
	var all []DestructiveChange
	for _, item := range d.Items {
		if !item.Change.Changes() {
			continue
		}
		if cause := d.outageCause(item); cause != "" {
			all = append(all, DestructiveChange{ImpactAPIOutage, "the API is unavailable while " + cause, ""})
		}
	}
	return all
}

// outageCause says how an item interrupts the API, or returns "" if it does not.
func (d *Delta) outageCause(item Item) string {
	host, id := item.Step.Host, item.Step.Resource.ID()
	if _, orphan := item.Step.Resource.(resource.Orphan); orphan {
		shared := slices.ContainsFunc(balancerKinds, func(b balancerKind) bool { return !b.local && b.unit != "" && id == unitID(b.unit) })
		if next, _ := balancerOf(d.Plan.Inventory); shared && !next.local && next.unit != "" && d.Plan.look().has(host, unitID(next.unit)) && d.soleBalancer(host) {
			return "the load balancer on " + host + " is replaced"
		}
		return ""
	}
	if !restarts(item) || !serves(item.Step.Resource, d.Observed.Facts(host)) {
		return ""
	}
	h, _ := d.Plan.look().host(host)
	switch {
	case id == podID(apiServerPod):
		return d.apiServerOutage(h, "restarts")
	case id == unitID(DockerUnit) && h.Has(inventory.RoleMaster) && !h.Runtime.LiveRestore:
		return d.apiServerOutage(h, "restarts with Docker")
	case id == EtcdUnit && d.etcdVoters() == 1:
		return fmt.Sprintf("the only etcd member, on %s, restarts", host)
	case id == EtcdUnit && d.etcdVoters() == 2:
		return fmt.Sprintf("etcd on %s restarts: one of two members is no quorum", host)
	case item.Step.Rollout != nil && item.Step.Rollout.Group == groupBalancers && d.soleBalancer(host):
		return fmt.Sprintf("the load balancer on %s restarts", host)
	}
	return ""
}

// restarts reports whether an item stops a process. A kubelet restarts a static pod whenever
// the content of its manifest changes.
func restarts(item Item) bool {
	if _, pod := item.Step.Resource.(resource.StaticPod); pod && item.Change.Action == resource.Update {
		return item.Change.Text != nil || len(item.Change.Fields) == 0
	}
	return item.Change.Action == resource.Restart
}

func (d *Delta) apiServerOutage(h inventory.Host, verb string) string {
	// A host that -limit excludes is assumed to have a running API server.
	otherServes := func(other *inventory.Host) bool {
		pod, err := d.Observed.Facts(other.Name).Pod(apiServerPod)
		return other.Name != h.Name && (!d.Plan.look().covers(other.Name) || err == nil && pod.Running)
	}
	switch endpoint := d.Plan.Inventory.Cluster.Endpoint; {
	case !slices.ContainsFunc(d.Plan.look().masters, otherServes):
		return fmt.Sprintf("the only running API server, on %s, %s", h.Name, verb)
	case endpoint.Address == h.Address && endpoint.Port == APIServerPort:
		return fmt.Sprintf("the API server on %s %s: cluster.endpoint points to it", h.Name, verb)
	}
	return ""
}

// etcdVoters returns the current number of voting etcd members. If etcd did not answer, it counts
// the members in the inventory.
func (d *Delta) etcdVoters() int {
	list, err := d.Observed.Cluster.EtcdMembers()
	if err != nil {
		return len(d.Plan.Inventory.With(inventory.RoleEtcd))
	}
	voters := 0
	for _, m := range list.Members {
		if !m.Learner {
			voters++
		}
	}
	return voters
}

// soleBalancer reports whether clients reach the API only through the load balancer on a host.
func (d *Delta) soleBalancer(host string) bool {
	inv := d.Plan.Inventory
	h, _ := d.Plan.look().host(host)
	return inv.LoadBalancer != nil && (len(inv.LoadBalancer.Hosts) == 1 || inv.Cluster.Endpoint.Address == h.Address)
}
