package inventory

import (
	"github.com/hashicorp/hcl/v2"
)

// dualStack checks that either all IPv6 attributes are set or none, that the primary family is
// IPv4, and that the network and runtime support dual-stack.
func (r *rules) dualStack() {
	c := &r.inv.Cluster
	if !r.good(&c.PodCIDRv6, &c.ServiceCIDRv6) {
		return
	}
	first := r.firstOfDualStack()
	if first == nil {
		return
	}
	const hint = "For dual-stack, set pod_cidr_v6, service_cidr_v6, and address_v6 on every host that runs containers. Otherwise remove all of them."
	for _, a := range []struct {
		name string
		ptr  any
	}{{"pod_cidr_v6", &c.PodCIDRv6}, {"service_cidr_v6", &c.ServiceCIDRv6}} {
		if !r.isSet(a.ptr) {
			r.report(partialDualStack.at(first, "There is no %s in the cluster block.", a.name).advise(hint))
		}
	}
	for _, h := range r.hosts {
		if r.good(&h.Roles, &h.AddressV6) && h.RunsContainers() && !r.isSet(&h.AddressV6) {
			r.report(partialDualStack.at(h.header.Ptr(), "%s has no address_v6.", h.called()).advise(hint))
		}
	}
	if !r.isSet(&c.PodCIDRv6) {
		return
	}
	at := r.subject(&c.PodCIDRv6, c)
	if r.good(&c.ServiceCIDR) && c.ServiceCIDR.Addr().Is6() {
		r.report(mixedFamilies.at(at, "pod_cidr_v6 adds IPv6 to an IPv4 cluster, but service_cidr %s is IPv6.", c.ServiceCIDR).
			advise("Use IPv4 networks for pod_cidr and service_cidr, or remove pod_cidr_v6."))
	}
	if n := &r.inv.Network; r.good(&n.Kind) && (n.Kind == NetworkBird || n.Kind == NetworkOpenVSwitch) {
		r.report(networkFamily.at(at, "The network %q supports only IPv4%s.", n.Kind, r.elsewhere(&n.Kind)).
			advise("Use network %q, %q or %q.", NetworkRoutes, NetworkFlannel, NetworkExternal))
	}
	if rt := &r.inv.Runtime; r.good(&rt.Kind) && rt.Kind == RuntimeDocker {
		r.report(networkFamily.at(at, "With the runtime %q, kinstall gives containers IPv4 addresses only%s.", rt.Kind, r.elsewhere(&rt.Kind)).
			advise("Use runtime %q.", RuntimeContainerd))
	}
}

// firstOfDualStack returns the range of the first dual-stack attribute that is set, or nil.
func (r *rules) firstOfDualStack() *hcl.Range {
	c := &r.inv.Cluster
	for _, ptr := range []any{&c.PodCIDRv6, &c.ServiceCIDRv6, &c.PodSubnetSizeV6} {
		if r.isSet(ptr) {
			return r.subject(ptr, c)
		}
	}
	for _, h := range r.hosts {
		for _, ptr := range []any{&h.AddressV6, &h.PodSubnetV6} {
			if r.isSet(ptr) {
				return r.of(h, ptr)
			}
		}
	}
	return nil
}
