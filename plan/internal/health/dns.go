package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

var (
	// DNSServiceID is the Service to which pods send their DNS queries.
	DNSServiceID = resource.Object{APIVersion: "v1", Kind: "Service", Namespace: "kube-system", Name: "kube-dns"}.ID()
	dnsBindingID = resource.Object{APIVersion: "rbac.authorization.k8s.io/v1", Kind: "ClusterRoleBinding", Name: "system:coredns"}.ID()
	dnsRoleID    = resource.Object{APIVersion: "rbac.authorization.k8s.io/v1", Kind: "ClusterRole", Name: "system:coredns"}.ID()
)

// dnsAddresses returns the addresses of Service kube-dns, or nil if kinstall does not manage it.
func dnsAddresses(inv *inventory.Inventory) []string {
	if inv.DNS.Kind != component.DNSCoreDNS {
		return nil
	}
	first, _ := component.NthAddress(inv.Cluster.ServiceCIDR, component.DNSIndex) // cannot fail, because Compile has checked that the range is large enough
	if !inv.DualStack() {
		return []string{first.String()}
	}
	second, _ := component.NthAddress(inv.Cluster.ServiceCIDRv6, component.DNSIndex)
	return []string{first.String(), second.String()}
}

// DNSServiceQueries returns the query about Service kube-dns, if kinstall manages it.
func DNSServiceQueries(inv *inventory.Inventory) []fact.Query {
	if addresses := dnsAddresses(inv); addresses != nil {
		return []fact.Query{{Kind: fact.KindDNSService, Args: addresses}}
	}
	return nil
}

// otherServiceRange reports whether the cluster uses a different Service address range than the
// inventory sets.
func otherServiceRange(inv *inventory.Inventory, found fact.DNSService) bool {
	api, _ := component.NthAddress(inv.Cluster.ServiceCIDR, component.APIIndex)
	return found.APIAddress != "" && found.APIAddress != api.String()
}

// dnsService reports a Service kube-dns that does not route pods' queries to CoreDNS.
func (j *judge) dnsService() {
	found, err := j.Observed.Cluster.DNSService()
	if err != nil {
		return
	}
	inv, step := j.Plan.Inventory, model.NewStepID(model.Cluster, DNSServiceID)
	if !found.Wrong {
		object, _ := j.Observed.Cluster.Object(DNSServiceID.Name())
		rerouted := slices.ContainsFunc(slices.Collect(maps.Keys(object.Differences)), func(path string) bool {
			return strings.HasPrefix(path, "spec.selector") || strings.HasPrefix(path, "spec.ports")
		})
		if rerouted && j.drifted(step) {
			j.reportRepair("dns-service-changed", model.Cluster, "cluster DNS may fail: the selector or the ports of Service kube-system/kube-dns were changed", j.item(step), "restores them")
		}
		return
	}
	wanted := model.Enumerate(dnsAddresses(inv))
	summary := fmt.Sprintf("cluster DNS is down: pods send their queries to %s, but Service kube-system/kube-dns ", wanted)
	switch {
	case !found.Exists:
		summary += "does not exist"
	case len(found.Addresses) == 0:
		summary += "has no address"
	default:
		summary += "has the address " + model.Enumerate(found.Addresses)
	}
	switch item := j.item(step); {
	case otherServiceRange(inv, found):
		j.unknown("dns-unknown", model.Cluster, "cluster DNS and Service addresses", fmt.Sprintf("service_cidr in the inventory is %s, but Service kubernetes has the address %s", inv.Cluster.ServiceCIDR, found.APIAddress),
			"set service_cidr back to the range that `kubectl get servicecidr` shows")
	case found.Holder != "":
		namespace, name, _ := strings.Cut(found.Holder, "/")
		j.report("dns-service-missing", model.Cluster, summary+", and Service "+found.Holder+" has taken the address",
			fmt.Sprintf("recreate that Service with another address, then apply. `kubectl -n %s get service %s -o yaml` saves its definition; its clients lose the old address", namespace, name))
	case found.Refused != "":
		j.report("dns-service-missing", model.Cluster, summary, "kinstall can't recreate the Service until the API server accepts the address: "+found.Refused)
	case item != nil:
		j.reportRepair("dns-service-missing", model.Cluster, summary, item, "recreates the Service with its address")
	}
}

// drifted reports whether a step corrects drift, which is a change that someone made
// directly on the cluster.
func (j *judge) drifted(step model.StepID) bool {
	item := j.item(step)
	return item != nil && slices.ContainsFunc(item.Change.Reasons, func(r resource.Reason) bool { return r.Cause == resource.Drift })
}

// coreDNS reports a CoreDNS that can't read the API.
func (j *judge) coreDNS() {
	const summary = "CoreDNS can't read the API, so new Services don't resolve: "
	if j.found.DNSDenied != "" {
		denied := summary + "its ServiceAccount may not " + j.found.DNSDenied
		if item := j.firstChanged(dnsRoleID, dnsBindingID); item != nil {
			j.reportRepair("coredns-forbidden", model.Cluster, denied, item, "restores ClusterRole and ClusterRoleBinding system:coredns")
		} else {
			j.report("coredns-forbidden", model.Cluster, denied, "check your authorizers: `kubectl auth can-i -A "+j.found.DNSDenied+" --as system:serviceaccount:kube-system:coredns` shows the reason")
		}
	}
	// Ignore an authentication failure of CoreDNS if an API server or the pod's kubelet has
	// restarted since then. The restart may have fixed the cause, because a restarted kubelet gives
	// its pods new tokens.
	i := slices.IndexFunc(j.found.DNSRejected, func(pod fact.RejectedPod) bool {
		uptime, _ := j.uptime(layout.APIServerPod)
		return pod.Age <= min(uptime, j.unitUptime(pod.Node, layout.KubeletUnit))
	})
	if i < 0 {
		return
	}
	rejected := fmt.Sprintf("%spod %s: %s", summary, j.found.DNSRejected[i].Name, j.found.DNSRejected[i].Message)
	j.restartDNS("coredns-credentials", rejected, "new credentials for the API")
}

// restartDNS reports a defect that new CoreDNS pods don't have, and plans their restart.
func (j *judge) restartDNS(code, summary, gain string) {
	reason, workloads := "restart: its pods need "+gain, "deployment coredns"
	if j.Plan.Inventory.DNS.PerNode {
		workloads = "deployment/coredns daemonset/coredns-node"
	}
	// A rolling restart stops one pod first, so it is only safe if a new pod would start.
	if len(j.found.Webhooks)+len(j.found.RBAC)+len(j.found.Controllers)+len(j.found.Sandboxes)+len(RepairedHosts(j.Health, resource.LayersRepair)) == 0 {
		if item := j.restart(model.NewStepID(model.Cluster, component.DNSDeployment), reason); item != nil {
			item = cmp.Or(j.restart(model.NewStepID(model.Cluster, component.DNSDaemonSet), reason), item)
			j.reportRepair(code, model.Cluster, summary, item, "restarts CoreDNS, which gives it "+gain)
			return
		}
	}
	j.report(code, model.Cluster, summary, "when new pods can start, restart CoreDNS to give it "+gain+": `kubectl -n kube-system rollout restart "+workloads+"`")
}

// firstChanged returns the first of these objects that the delta changes, or nil.
func (j *judge) firstChanged(objects ...resource.ID) *model.Item {
	for _, id := range objects {
		if item := j.item(model.NewStepID(model.Cluster, id)); item != nil && item.Change.Changes() {
			return item
		}
	}
	return nil
}

// DiffDNSService returns the change for Service kube-dns if that Service has the wrong address. An
// ordinary update would not work, because a Service's address is immutable. In every other case it
// returns nil, and the caller compares the step as usual.
func DiffDNSService(v model.View, step model.Step) (*resource.Change, []model.Problem) {
	object, ok := step.Resource.(resource.Object)
	if !ok || object.Addon || object.ID() != DNSServiceID {
		return nil, nil
	}
	found, err := v.Observed.Cluster.DNSService()
	if err != nil || !found.Wrong {
		return nil, nil
	}
	inv := v.Plan.Inventory
	change := &resource.Change{Action: resource.NoOp, Record: object.Remembered()}
	switch {
	case otherServiceRange(inv, found):
		return change, []model.Problem{{Code: model.CodeDNSAddress, Host: model.Cluster,
			Summary: fmt.Sprintf("Service kube-dns can't get the address %s: service_cidr is %s, but the cluster's service range begins with %s", dnsAddresses(inv)[0], inv.Cluster.ServiceCIDR, found.APIAddress),
			Hint:    "set service_cidr back to the range that `kubectl get servicecidr` shows. Keep the Service: without it, pods have no DNS"}}
	case found.Holder != "" || found.Refused != "": // judge.dnsService reports why the Service can't get its address
	case !found.Exists:
		return nil, nil
	default:
		change.Action = resource.Replace
		change.Reasons = []resource.Reason{{Cause: resource.Drift, Text: "has the wrong address; it is deleted and recreated, because an address can't be changed"}}
		change.Fields = []resource.Field{{Name: "clusterIP", Before: strings.Join(found.Addresses, ", "), After: strings.Join(dnsAddresses(inv), ", ")}}
	}
	return change, nil
}
