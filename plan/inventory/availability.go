package inventory

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// singlePointsOfFailure warns about each machine whose failure alone would disrupt a cluster with
// three or more control-plane nodes. Call it only for an inventory without errors. r.inv.Hosts and
// r.hosts must have the same order.
func (r *rules) singlePointsOfFailure() {
	if len(r.with(RoleMaster)) < localFrom { // with at least this many control-plane nodes, r.inv.LoadBalancer is never nil
		return
	}
	r.singleEndpoint()
	r.singleListenerTargets()
	r.singleWorkloadNode()
	if members := r.with(RoleEtcd); len(members) < 3 {
		r.Report(problem.SinglePoint.At(r.of(members[0], &members[0].Roles), "If %s fails, etcd has no quorum and the API stops.", members[0].called()).
			Advise("Give three hosts the role \"etcd\"."))
	}
	if dns := &r.inv.DNS; dns.Replicas == 1 && !dns.PerNode {
		r.Report(problem.SinglePoint.At(r.Subject(&dns.Replicas, dns), "If the node of the only CoreDNS pod fails, pods can't resolve names for about 6 minutes.").
			Advise("Remove replicas, or set it to 2 or more."))
	}
}

// singleEndpoint warns if all clients reach the API through a single host. If the endpoint is not a
// host of the inventory, the function assumes that it is highly available.
func (r *rules) singleEndpoint() {
	const lost = "If %s fails, workers and users can't reach the API: "
	const orLocal = " Or remove the load_balancer block and cluster.endpoint, so that each node runs its own load balancer."
	c, lb := &r.inv.Cluster, r.inv.LoadBalancer
	if len(lb.Hosts) == 1 {
		r.Report(problem.SinglePoint.At(r.Subject(&lb.Hosts, lb), lost+"it runs the only load balancer.", r.named(lb.Hosts[0]).called()).
			Advise("Add a second host and a vip." + orLocal))
		return
	}
	i := slices.IndexFunc(r.hosts, func(h *hostDecl) bool { return h.Address == c.Endpoint.Address })
	if i < 0 {
		return
	}
	h, at := r.hosts[i], r.Subject(&c.Endpoint, c)
	switch {
	case r.inv.BalancesLocally():
		// Don't warn about the default endpoint, even if the inventory sets it explicitly, as the
		// output of Resolved does. Kubeconfigs have a context for each control-plane node, so users
		// can switch to another node.
		if c.Endpoint != endpointAt(r.with(RoleMaster)[0].Address, APIPort) {
			r.Report(problem.SinglePoint.At(at, "If %s fails, users of the endpoint %q can't reach the API.", h.called(), c.Endpoint).
				Advise("Use your own load balancer, or a DNS name with the addresses of all control-plane nodes. Or remove endpoint, and use the kubeconfig's context of another control-plane node after a failure."))
		}
	case !r.inv.Balances(h.Name) || c.Endpoint.Port != lb.ListenPort():
		// The endpoint is a single API server, and endpointListens has already warned about that.
	case lb.VirtualAddress.IsValid():
		r.Report(problem.SinglePoint.At(at, lost+"the endpoint points to that host instead of the virtual IP.", h.called()).
			Advise("Remove endpoint, or write %q.", endpointAt(lb.VirtualAddress, lb.Port)))
	default:
		r.Report(problem.SinglePoint.At(r.Subject(&lb.Hosts, lb), lost+"without a vip, they connect only to that load balancer.", h.called()).
			Advise("Add a vip." + orLocal))
	}
}

// singleListenerTargets warns about each listener that forwards to one host.
func (r *rules) singleListenerTargets() {
	for _, l := range r.inv.LoadBalancer.Listeners {
		if h := r.only(l.Takes); h != nil {
			r.Report(problem.SinglePoint.At(r.Subject(l, l), "If %s fails, the listener %q has no target.", h.called(), l.Name).
				Advise("Give a second host the listener's roles and labels."))
		}
	}
}

// singleWorkloadNode warns if only one node accepts pods that have no tolerations.
func (r *rules) singleWorkloadNode() {
	if h := r.only(func(h Host) bool { return h.State == StateActive && !h.tainted() }); h != nil {
		r.Report(problem.SinglePoint.At(r.of(h, &h.Roles), "If %s fails, its pods can't move: all other nodes are tainted, cordoned or drained.", h.called()).
			Advise("Add a worker, or give the control-plane nodes the role \"worker\" too."))
	}
}

// only returns the host for which the given function returns true. It returns nil if
// there is no such host, or more than one.
func (r *rules) only(matches func(Host) bool) *hostDecl {
	i := slices.IndexFunc(r.inv.Hosts, matches)
	if i < 0 || slices.ContainsFunc(r.inv.Hosts[i+1:], matches) {
		return nil
	}
	return r.hosts[i]
}
