package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// networkCheck is the DaemonSet by whose pods it is seen what pods can do, and the
	// headless Service with their addresses.
	networkCheck = "network-check"
	// checkPods names its pods for fact.KindPods.
	checkPods = "kube-system/" + networkCheck
	// DNSPods names those of the name service.
	DNSPods = "kube-system/kube-dns"
	// apiIndex is the place of the API in the service network.
	apiIndex = 1
)

var dnsDeployment = resource.Object{APIVersion: "apps/v1", Kind: "Deployment", Namespace: "kube-system", Name: "coredns"}.ID()

var usableGate = resource.Gate{Check: resource.Check{Kind: resource.CheckUsable}}.ID()

// usable adds the pods by which it is seen that pods can be used, and a gate that
// waits for that: behind all that starts pods, carries their packets or resolves
// their names.
func (c *compiler) usable() {
	inv := c.inventory
	var after []StepID
	for i := range c.steps {
		s := &c.steps[i]
		switch r := s.Resource.(type) {
		case resource.Gate:
			if r.Kind != resource.CheckNode {
				continue
			}
		case resource.Unit:
			if s.Block == blockEtcd || s.Block == blockLoadBalancer {
				continue
			}
		case resource.Node:
		default:
			if s.Block != blockDNS && !carriesPods(s.Resource.ID()) {
				continue
			}
		}
		after = append(after, s.ID())
	}
	for _, o := range c.objects("objects/network-check.yaml") {
		if o.kind() == "DaemonSet" {
			o.set(c.reference(releasePause), "spec", "template", "spec", "containers", 0, "image")
		}
		after = append(after, c.add(Cluster, o.resource(), c.served()))
	}
	c.add(Cluster, resource.Gate{
		Check: resource.Check{Kind: resource.CheckUsable, Text: "pods start on every node, reach each other and resolve names"},
		Asks:  UsableQueries(inv),
	}, after)
}

// UsableQueries are what the API is asked to learn whether pods can be used.
func UsableQueries(inv *inventory.Inventory) []fact.Query {
	queries := []fact.Query{{Kind: fact.KindPods, Name: checkPods}}
	if inv.DNS.Kind == dnsCoreDNS {
		queries = append(queries, fact.Query{Kind: fact.KindPods, Name: DNSPods})
	}
	return queries
}

// PodViewQueries ask a host what its pods see; peers are addresses of pods elsewhere.
func PodViewQueries(inv *inventory.Inventory, host inventory.Host, peers ...string) []fact.Query {
	if !host.IsNode() {
		return nil
	}
	api, _ := nthAddress(inv.Cluster.ServiceCIDR, apiIndex)
	dns := "-"
	if inv.DNS.Kind == dnsCoreDNS {
		address, _ := nthAddress(inv.Cluster.ServiceCIDR, dnsIndex) // checked
		dns = address.String()
	}
	name := networkCheck + ".kube-system.svc." + strings.TrimSuffix(inv.Cluster.Domain, ".")
	return []fact.Query{{Kind: fact.KindPodView, Name: checkPods, Args: append([]string{api.String(), dns, name}, peers...)}}
}

// PodPeer is the address of the pod that the pod of a host is to reach: that on the next
// node by name which is Ready, so that all of them are a ring. "" if there is no other.
func PodPeer(cluster fact.Set, host string) string {
	pods, _ := cluster.Pods(checkPods)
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

// Unusable is something that pods need and that does not work.
type Unusable struct {
	Step StepID // the node, or the name service's Deployment
	Text string
	Hint string
}

// String is the text with what it is about.
func (u Unusable) String() string {
	if u.Step.Kind() == resource.KindNode {
		_, of, _ := strings.Cut(string(u.Step), "/")
		return "node " + resource.ID(of).Name() + ": " + u.Text
	}
	return "the name service: " + u.Text
}

// Unusable tells what keeps pods from being used, by what was observed: of the nodes
// in the order of the inventory, then of the name service. Hosts that were not asked
// say nothing of what their pods see.
//
// With a network that the user brings, nodes wait for it, and so does the name
// service. Without kube-proxy, service addresses count once they work anywhere.
func (p *Plan) Unusable(o Observed) []Unusable {
	inv := p.Inventory
	pods, err := o.Cluster.Pods(checkPods)
	if err != nil {
		return nil // no API answers
	}
	on, nodeOf := map[string]fact.ClusterPod{}, map[string]string{}
	for _, pod := range pods {
		if known, twice := on[pod.Node]; !twice || known.Address == "" {
			on[pod.Node] = pod
		}
		nodeOf[pod.Address] = pod.Node
	}
	var all []Unusable
	served, complete := inv.KubeProxy.Mode != proxyNone, true
	views := map[string]fact.PodView{}
	for host, observation := range o.Hosts {
		if view, err := observation.Facts.PodView(checkPods); observation.Err == nil && err == nil {
			views[host] = view
			served = served || view.API == fact.Answers
		}
	}
	dns, dnsKnown := o.Cluster.Pods(DNSPods)
	// No answer at an address that the Service does not have says nothing about the network.
	service, _ := o.Cluster.DNSService()
	served = served && !otherServiceRange(inv, service)
	available := dnsKnown == nil && slices.ContainsFunc(dns, func(p fact.ClusterPod) bool { return p.Ready })
	for _, h := range inv.Nodes() {
		if observation, asked := o.Hosts[h.Name]; !asked || observation.Err != nil {
			continue
		}
		found, err := o.Cluster.Node(h.Name)
		if err != nil || !found.Exists || !found.Ready && !inv.Network.Bridged() {
			complete = false
			continue
		}
		say := func(hint, format string, args ...any) {
			all = append(all, Unusable{NewStepID(Cluster, resource.Node{Name: h.Name}.ID()), fmt.Sprintf(format, args...), hint})
		}
		pod, view := on[h.Name], views[h.Name]
		var unreached []string
		for _, address := range slices.Sorted(maps.Keys(view.Peers)) {
			// A pod that is gone, or is on a machine that is down, need not answer.
			node := nodeOf[address]
			if peer, err := o.Cluster.Node(node); err == nil && peer.Ready && o.Hosts[node].Err == nil && view.Peers[address] == fact.Silent {
				unreached = append(unreached, node)
			}
		}
		switch trouble := found.Trouble(); {
		case trouble != "":
			say(fact.Hint(trouble), "%s", trouble)
		case pod.Name == "":
			say("", "no pod is started there: %s has none on it", checkPods)
		case pod.Address == "" && pod.Trouble == "":
			say("", "pods don't start there: %s waits for its sandbox", pod.Name)
		case pod.Address == "":
			say(fact.Hint(pod.Trouble), "pods don't start there: %s", pod.Trouble)
		case len(unreached) > 0:
			say(droppedHint(inv), "pods there don't reach those on %s", strings.Join(unreached, ", "))
		case served && view.API == fact.Silent:
			say(droppedHint(inv), "pods there don't reach the API at its service address")
		case served && available && !service.Wrong && view.DNS == fact.Silent:
			say(droppedHint(inv), "pods there get no answer from the name service")
		case served && view.API == fact.Answers && view.Host == fact.Silent:
			say(fmt.Sprintf("without a default route the service network needs one of its own: `ip route add %s dev %s`, and the same in the host's network configuration",
				inv.Cluster.ServiceCIDR, cmp.Or(o.Hosts[h.Name].Facts.Host.Interface, "INTERFACE")),
				"the host's own programs don't reach the API at its service address, its pods do")
		}
	}
	if dnsKnown == nil && !available && served && (complete || inv.Network.Bridged()) {
		text, hint := "none of its pods is ready", ""
		for _, pod := range dns {
			if pod.Trouble != "" {
				text, hint = text+": "+pod.Trouble, fact.Hint(pod.Trouble)
				break
			}
		}
		all = append(all, Unusable{NewStepID(Cluster, dnsDeployment), text, hint})
	}
	return all
}

// droppedHint says what drops packets of pods where those of hosts come through.
func droppedHint(inv *inventory.Inventory) string {
	const firewall = "where the hosts reach each other and pods don't, something drops their packets: a firewall, "
	if inv.Overhead() == 0 {
		return firewall + "or a cloud that does not know the pods' addresses (source/destination check, allowed address pairs): docs/guides/networks.md says how to allow them"
	}
	return firewall + "on a host or between them, that does not let the network's tunnels pass (docs/guides/networks.md)"
}

// verifyUnusable has what pods need and does not work looked at again, as a node is that
// is not Ready: nothing that could be written would mend it.
func (d *Delta) verifyUnusable() {
	unusable := d.Plan.Unusable(d.Observed)
	if len(unusable) == 0 {
		return
	}
	items := d.byStep()
	check := items[NewStepID(Cluster, resource.Object{APIVersion: "apps/v1", Kind: "DaemonSet", Namespace: "kube-system", Name: networkCheck}.ID())]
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

// registerAgain restarts the kubelets of nodes that somebody deleted: a kubelet
// registers its node when it starts, and never again.
func (d *Delta) registerAgain() {
	var items map[StepID]*Item
	for i := range d.Items {
		node, ok := d.Items[i].Step.Resource.(resource.Node)
		if !ok || d.Items[i].Change.Action != resource.Deferred {
			continue
		}
		if found, err := d.Observed.Cluster.Node(node.Name); err != nil || found.Exists {
			continue // no API answers
		}
		if items == nil { // only where it is needed: it is large
			items = d.byStep()
		}
		unit := items[NewStepID(node.Name, unitID(KubeletUnit))]
		if unit == nil || unit.Change.Action != resource.NoOp && unit.Change.Action != resource.Verify {
			continue
		}
		change := unit.Change
		change.Action = resource.Restart
		change.Reasons = append(change.Reasons, resource.Reason{Cause: resource.Drift, Text: "restart: its node was deleted, and a kubelet registers only when it starts"})
		d.Items[i].Change.Reasons = []resource.Reason{{Cause: resource.Drift, Text: "deleted from the cluster; comes back with its kubelet's restart"}}
	}
}
