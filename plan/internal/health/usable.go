package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/podnetwork"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// PodViewQueries returns the queries that test connectivity from a pod on a host. The parameter
// peers lists addresses of pods on other hosts.
func PodViewQueries(inv *inventory.Inventory, host inventory.Host, peers ...string) []fact.Query {
	if !host.IsNode() {
		return nil
	}
	api, dns := serviceAddresses(inv)
	name := component.NetworkCheck + ".kube-system.svc." + strings.TrimSuffix(inv.Cluster.Domain, ".")
	return []fact.Query{{Kind: fact.KindPodView, Name: component.CheckPods, Args: append([]string{api, cmp.Or(dns, "-"), name}, peers...)}}
}

// serviceAddresses returns the Service addresses of the API and, if kinstall installs it, of cluster DNS.
func serviceAddresses(inv *inventory.Inventory) (api, dns string) {
	// Compile has checked that the range is large enough.
	address, _ := component.NthAddress(inv.Cluster.ServiceCIDR, component.APIIndex)
	if inv.DNS.Kind == component.DNSCoreDNS {
		server, _ := component.NthAddress(inv.Cluster.ServiceCIDR, component.DNSIndex)
		dns = server.String()
	}
	return address.String(), dns
}

// PodPeer returns the address that the network check pod on a host must be able to reach. This is
// the address of the check pod on the next Ready node, in the order of node names. The last node
// uses the first node, so the checks form a ring. It returns "" if there is no other check pod.
func PodPeer(cluster fact.Set, host string) string {
	pods, _ := cluster.Pods(component.CheckPods)
	pods = slices.DeleteFunc(slices.Clone(pods), func(p fact.ClusterPod) bool {
		node, err := cluster.Node(p.Node)
		return p.Address == "" || p.Node == host || err != nil || !node.Ready
	})
	for _, p := range pods {
		if p.Node > host {
			return p.Address
		}
	}
	if len(pods) == 0 {
		return ""
	}
	return pods[0].Address
}

// Unusable is a failure that keeps pods from working.
type Unusable struct {
	Step model.StepID // the node, or a workload of cluster DNS
	Text string
	Hint string
	Code string // see model.Problem
}

// String returns the text, prefixed with the node or component that it concerns.
func (u Unusable) String() string {
	if u.Step.Kind() == resource.KindNode {
		_, of, _ := strings.Cut(string(u.Step), "/")
		return "node " + resource.ID(of).Name() + ": " + u.Text
	}
	return "cluster DNS: " + u.Text
}

// Failures returns the observed failures that keep pods from working. The failures of nodes come
// first, in inventory order, followed by a failure of cluster DNS. Hosts that were not queried are
// skipped.
//
// If kinstall does not know what provides the pod network, nodes and cluster DNS may still be
// waiting for it. This is not a failure. Without kube-proxy, its replacement may then be missing
// too, so Service addresses are checked only if they work on at least one node.
func Failures(p *model.Index, o model.Observed) []Unusable {
	inv := p.Inventory
	pods, err := o.Cluster.Pods(component.CheckPods)
	if err != nil {
		return nil // no API server answered
	}
	on, nodeOf := map[string]fact.ClusterPod{}, map[string]string{}
	for _, pod := range pods {
		if known, twice := on[pod.Node]; !twice || known.Address == "" {
			on[pod.Node] = pod
		}
		nodeOf[pod.Address] = pod.Node
	}
	var all []Unusable
	provided := podnetwork.Provided(inv, o.Cluster)
	networked := provided || inv.Network.Bridged()
	served, complete := provided || inv.KubeProxy.Mode != component.ProxyNone, true
	views := map[string]fact.PodView{}
	for host, observation := range o.Hosts {
		if view, err := observation.Facts.PodView(component.CheckPods); observation.Err == nil && err == nil {
			views[host] = view
			served = served || view.API == fact.Answers
		}
	}
	dns, dnsKnown := o.Cluster.Pods(component.DNSPods)
	// Pods send DNS queries to the address that the kubelets are configured with. If the DNS
	// Service has a different address, the queries fail even on a healthy network, so don't report
	// a network fault.
	service, _ := o.Cluster.DNSService()
	served = served && !otherServiceRange(inv, service)
	available := dnsKnown == nil && slices.ContainsFunc(dns, func(p fact.ClusterPod) bool { return p.Ready })
	settled := apiHasSettled(inv, o)
	clues := sync.OnceValue(func() evidence { return evidenceOf(views) })
	lostHint := sync.OnceValue(func() string { return clues().explainLoss(inv, o.Cluster) })
	for _, h := range inv.Nodes() {
		if observation, asked := o.Hosts[h.Name]; !asked || observation.Err != nil {
			continue
		}
		found, err := o.Cluster.Node(h.Name)
		if err != nil || !found.Exists || !found.Ready && !networked {
			complete = false
			continue
		}
		say := func(code, hint, format string, args ...any) {
			all = append(all, Unusable{Code: code, Step: model.NewStepID(model.Cluster, resource.Node{Name: h.Name}.ID()), Text: fmt.Sprintf(format, args...), Hint: hint})
		}
		pod, view := on[h.Name], views[h.Name]
		var unreached, narrow []string
		for _, address := range slices.Sorted(maps.Keys(view.Peers)) {
			// Don't expect an answer from a deleted pod or from a machine that is down.
			node := nodeOf[address]
			if peer, err := o.Cluster.Node(node); err == nil && peer.Ready && o.Hosts[node].Err == nil && view.Peers[address] == fact.Silent {
				unreached = append(unreached, node)
			} else if node != "" && view.Peers[address] == fact.OnlySmall {
				narrow = append(narrow, node)
			}
		}
		// After a restart of the API, a node rejects connections until it has read the endpoints again.
		catchingUp := !settled && mayLackEndpoints(inv, view)
		fails := func(reply fact.Reply) bool { return reply == fact.Silent || reply == fact.Refuses && !catchingUp }
		noAPI := served && fails(view.API)
		switch trouble := found.Trouble(); {
		case trouble != "":
			say("node-unhealthy", fact.Hint(trouble), "%s", trouble)
		case pod.Name == "":
			say("no-check-pod", "", "no pod starts there: %s has no pod on this node", component.CheckPods)
		case pod.Address == "" && pod.Trouble == "":
			say("pods-dont-start", "", "pods don't start there: %s waits for its sandbox", pod.Name)
		case pod.Address == "":
			say("pods-dont-start", fact.Hint(pod.Trouble), "pods don't start there: %s", pod.Trouble)
		case len(unreached) > 0:
			say("pods-cant-reach-pods", lostHint(), "pods there can't reach pods on %s", strings.Join(unreached, ", "))
		case len(narrow) > 0:
			say("pods-lose-large-packets", clues().explainLargeLoss(), "pods there can't send full-size packets to pods on %s", strings.Join(narrow, ", "))
		case noAPI && view.API == fact.Silent && inv.KubeProxy.Mode == component.ProxyNone:
			say("pods-cant-reach-api", "without kube-proxy, the pod network must implement Services: turn on its kube-proxy replacement, or remove `mode = \"none\"` from the kube_proxy block",
				"pods there can't reach the API at its service address")
		case noAPI && fails(view.Host) && lacksServiceRules(inv, view):
			say("pods-cant-reach-api", "the host can't reach that address either, so kube-proxy may have failed to write its rules: read `journalctl -u kube-proxy` on the node, and run `systemctl restart kube-proxy`",
				"pods there can't reach the API at its service address")
		case noAPI:
			say("pods-cant-reach-api", lostHint(), "pods there can't reach the API at its service address")
		case served && available && !service.Wrong && fails(view.DNS):
			say("pods-cant-reach-dns", lostHint(), "pods there get no answer from cluster DNS")
		case served && view.API == fact.Answers && view.Host == fact.Silent:
			say("host-cant-reach-services", fmt.Sprintf("a host without a default route needs a route to the service network: run `ip route add %s dev %s`, and add the route to the host's network configuration",
				inv.Cluster.ServiceCIDR, cmp.Or(o.Hosts[h.Name].Facts.Host.Interface, "INTERFACE")),
				"processes on the host can't reach the API at its service address, although its pods can")
		}
	}
	explainDeadEndpoints(inv, o, all)
	if dnsKnown == nil && !available && served && (complete || networked) {
		text, hint := "none of its pods is ready", ""
		for _, pod := range dns {
			if pod.Trouble != "" {
				text, hint = text+": "+pod.Trouble, fact.Hint(pod.Trouble)
				break
			}
		}
		all = append(all, Unusable{Code: "dns-not-ready", Step: model.NewStepID(model.Cluster, component.DNSDeployment), Text: text, Hint: hint})
	}
	if available && len(all) == 0 && inv.DNS.PerNode { // any other failure may be the cause
		all = unreadyNodeDNS(o, dns)
	}
	if pod, stuck := stuckRollout(dns); stuck && available {
		ready := "its old pods"
		if !slices.ContainsFunc(dns, func(p fact.ClusterPod) bool { return p.Ready && p.Template != "" }) {
			ready = "the pods of its DaemonSet"
		}
		all = append(all, Unusable{Code: "dns-rollout-stuck", Step: model.NewStepID(model.Cluster, component.DNSDeployment),
			Text: "only " + ready + " are ready: " + pod.Name + ": " + cmp.Or(pod.Trouble, "not ready yet"), Hint: fact.Hint(pod.Trouble)})
	}
	return all
}

// explainDeadEndpoints extends the hints about Services if a node may have just gone down. Its pods
// and its API server stay endpoints until the cluster notices.
func explainDeadEndpoints(inv *inventory.Inventory, o model.Observed, all []Unusable) {
	var silent []string
	for _, h := range inv.Nodes() {
		if node, _ := o.Cluster.Node(h.Name); node.Ready && o.Hosts[h.Name].Err != nil {
			silent = append(silent, h.Name)
		}
	}
	for i, u := range all {
		if len(silent) > 0 && slices.Contains([]string{"pods-cant-reach-api", "pods-cant-reach-dns", "host-cant-reach-services"}, u.Code) {
			all[i].Hint = "kinstall can't reach " + model.SomeHosts(silent) + ". Services use a failed node until the cluster notices, so check again in a minute. If the failure remains: " + u.Hint
		}
	}
}

// unreadyNodeDNS reports the first pod of CoreDNS's DaemonSet that is not ready, although its node is.
func unreadyNodeDNS(o model.Observed, pods []fact.ClusterPod) []Unusable {
	for _, pod := range pods {
		host, asked := o.Hosts[pod.Node]
		if node, _ := o.Cluster.Node(pod.Node); !pod.Ready && pod.Template == "" && asked && host.Err == nil && node.Ready {
			return []Unusable{{Code: "dns-not-ready", Step: model.NewStepID(model.Cluster, component.DNSDaemonSet),
				Text: fmt.Sprintf("pod %s on %s: %s", pod.Name, pod.Node, cmp.Or(pod.Trouble, "not ready yet")), Hint: fact.Hint(pod.Trouble)}}
		}
	}
	return nil
}

// apiHasSettled reports whether the API servers are known to have run for long enough that their
// clients have reconnected.
func apiHasSettled(inv *inventory.Inventory, o model.Observed) (settled bool) {
	for _, h := range inv.With(inventory.RoleMaster) {
		if pod, _ := o.Facts(h.Name).Pod(layout.APIServerPod); pod.Running {
			if pod.Age < reconnection {
				return false
			}
			settled = true
		}
	}
	return settled
}

// stuckRollout returns a pod whose template has no ready pod. If other pods are ready, they are
// from before a change of the Deployment, or belong to the DaemonSet.
func stuckRollout(pods []fact.ClusterPod) (fact.ClusterPod, bool) {
	for _, pod := range pods {
		if pod.Template != "" && !slices.ContainsFunc(pods, func(other fact.ClusterPod) bool { return other.Ready && other.Template == pod.Template }) {
			return pod, true
		}
	}
	return fact.ClusterPod{}, false
}

// verifyUnusable adds a health check for each node on which pods don't work, and for cluster DNS if
// it is down. It plans no change, because none of the files that kinstall writes would fix these
// failures.
func (j *judge) verifyUnusable() {
	unusable := Failures(j.Plan, j.Observed)
	if len(unusable) == 0 {
		return
	}
	items := model.ItemsByID(j.Items)
	check := items[model.NewStepID(model.Cluster, resource.Object{APIVersion: "apps/v1", Kind: "DaemonSet", Namespace: "kube-system", Name: component.NetworkCheck}.ID())]
	for _, u := range unusable {
		item := items[u.Step]
		if item == nil || item.Change.Action != resource.NoOp || check != nil && check.Change.Action == resource.Create && u.Step.Kind() == resource.KindNode {
			continue
		}
		change := item.Change
		change.Action, change.Hint = resource.Verify, u.Hint
		change.Reasons = append(change.Reasons, resource.Reason{Cause: resource.Drift, Text: u.Text})
	}
}

// registerAgain restarts the kubelets whose Node object was deleted. A kubelet registers its node
// only when it starts.
func (j *judge) registerAgain() {
	var items map[model.StepID]*model.Item
	for i := range j.Items {
		node, ok := j.Items[i].Step.Resource.(resource.Node)
		if !ok || j.Items[i].Change.Action != resource.Deferred {
			continue
		}
		if found, err := j.Observed.Cluster.Node(node.Name); err != nil || found.Exists {
			continue // no API server answered, or the node exists
		}
		if items == nil { // the index is large, so build it only when needed
			items = model.ItemsByID(j.Items)
		}
		unit := items[model.NewStepID(node.Name, layout.UnitID(layout.KubeletUnit))]
		if unit == nil || unit.Change.Action != resource.NoOp && unit.Change.Action != resource.Verify {
			continue
		}
		change := unit.Change
		change.Action = resource.Restart
		change.Reasons = append(change.Reasons, resource.Reason{Cause: resource.Drift, Text: "restart: its node was deleted, and a kubelet registers only when it starts"})
		j.Items[i].Change.Reasons = []resource.Reason{{Cause: resource.Drift, Text: "deleted from the cluster; its kubelet registers it again after the restart"}}
	}
}
