package reboot

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// builder builds the steps of a rolling reboot.
type builder struct {
	*run
	began   time.Time
	ready   []fact.Query    // the nodes that must be Ready; none if the user has not installed a pod network yet
	servers []resource.Gate // the health checks of the reachable API servers
	missing []string        // the unreachable hosts that serve the cluster
	lost    []string        // see apply.Delta.LostEndpoint
}

// addReboots adds one step for each host. A step waits for all steps of the previous batch, so a
// failure stops the rolling reboot.
func (d *run) addReboots(batches [][]candidate, began time.Time) {
	b := d.newBuilder(began)
	var after []model.StepID
	var rebooting []inventory.Host
	var stops [][]workload.Maintenance
	for _, batch := range batches {
		var names []string
		var ids []model.StepID
		var nodes []workload.Maintenance
		for _, h := range batch {
			names = append(names, h.Name)
		}
		for _, h := range batch {
			item := b.item(h, names)
			item.Step.After = after
			d.Items, ids = append(d.Items, item), append(ids, item.Step.ID())
			if r, _ := item.Step.Resource.(resource.Reboot); !r.Finish {
				rebooting = append(rebooting, h.Host)
				nodes = append(nodes, workload.Maintenance{Node: h.Name, Verb: "reboots", Drain: item.Step.Rollout.Evacuate != "", Rest: workload.Stop})
			}
		}
		after, stops = ids, append(stops, nodes)
		slices.Sort(after)
	}
	d.addOutages(rebooting)
	d.Forecast(stops)
}

func (d *run) newBuilder(began time.Time) *builder {
	inv, b := d.Plan.Inventory, &builder{run: d, began: began, lost: d.LostEndpoint()}
	networked := inv.Network.Bridged()
	for _, name := range d.Plan.Hosts() {
		h, _ := d.Plan.Host(name)
		if d.Unreachable[name] != nil && servesCluster(inv, h) {
			b.missing = append(b.missing, name)
		}
		if h.IsNode() && d.isInstalled(name) {
			node, _ := d.Observed.Cluster.Node(name)
			networked = networked || node.Ready
			b.ready = append(b.ready, fact.Query{Kind: fact.KindNode, Name: name})
		}
	}
	if !networked {
		b.ready = nil
	}
	for _, s := range d.Plan.ByHost[model.Cluster] {
		if g, ok := s.Resource.(resource.Gate); ok && g.Kind == resource.CheckAPIServer && d.Unreachable[g.Host] == nil {
			b.servers = append(b.servers, g)
		}
	}
	return b
}

// item returns the step for a host. The batch lists the hosts that reboot at the same
// time, including this host.
func (b *builder) item(h candidate, batch []string) model.Item {
	inv, o := b.Plan.Inventory, b.options
	begun := h.Record.Stage == fact.RebootBegun
	optional := o.IfRequired && h.Required == "" && !begun
	r := resource.Reboot{
		Run: b.began, BootID: b.Observed.Facts(h.Name).Host.BootID, Begun: begun, Timeout: o.Timeout,
		Finish: h.rebooted || optional && !o.UpgradePackages, Upgrade: o.UpgradePackages && !begun, IfRequired: optional && o.UpgradePackages,
		Member: h.Has(inventory.RoleEtcd) && etcd.Voters(b.View) > 1, Pods: b.podCheck(h.Host, batch),
	}
	rollout := b.serviceChecks(h.Host, batch)
	if h.IsNode() {
		r.Runtime = component.RuntimeOf(inv).Unit
		if drains(inv) {
			rollout.Evacuate = h.Name
		}
		if begun || !b.apiIsDown() {
			rollout.Batch = batch
		}
	}
	if component.OnVirtualAddress(inv, h.Host) && len(inv.LoadBalancer.Hosts) > 1 {
		r.VIP = inv.VirtualAddress()
	}
	if r.Upgrade {
		r.Held = b.heldPackages(h.Name)
	}
	switch {
	case r.Finish:
		rollout.Before, rollout.Evacuate = nil, ""
	case b.apiIsDown() && (begun || len(inv.Nodes()) == 1): // the API can't be checked until this host has rebooted
		rollout.Before = slices.DeleteFunc(rollout.Before, func(g resource.Gate) bool { return g.Kind != resource.CheckEtcdWithout })
		rollout.Evacuate, r.VIP = "", netip.Addr{}
	}
	refuse := func(missing []string, hint string) {
		b.Problems = append(b.Problems, model.Problem{Code: "reboot-unreachable", Host: h.Name, Summary: fmt.Sprintf("can't be rebooted while %s is unreachable", strings.Join(missing, " or ")), Hint: hint})
	}
	switch {
	case r.Finish:
	case len(b.lost) > 0 && h.IsNode():
		refuse(b.lost, "make "+strings.Join(b.lost, " or ")+" reachable, so that workers can connect to the API")
	case len(b.missing) > 0 && servesCluster(inv, h.Host):
		refuse(b.missing, "make all control-plane nodes, etcd members and load balancers reachable, or select only workers with -limit")
	}
	b.checkDrain(rollout.Evacuate)
	change, _ := r.Diff(fact.Set{}) // a reboot's Diff reads no facts and can't fail
	change.Reasons = []resource.Reason{{Cause: resource.Intent, Text: reason(h, r)}}
	change.Fields = b.fields(h.Name, r, rollout)
	return model.Item{Step: &model.Step{Host: h.Name, Resource: r, Rollout: &rollout}, Change: &change}
}

// serviceChecks combines the rolling updates of all services on a host, because a reboot restarts
// all of them. It adds the checks that the rest of the cluster is healthy.
func (b *builder) serviceChecks(h inventory.Host, batch []string) model.Rollout {
	inv := b.Plan.Inventory
	var all model.Rollout
	before := func(gates ...resource.Gate) {
		for _, g := range gates {
			soleVIP := g.Kind == resource.CheckVirtualAddressWithout && len(inv.LoadBalancer.Hosts) == 1
			if !soleVIP && !slices.ContainsFunc(all.Before, func(known resource.Gate) bool { return known.Check == g.Check }) {
				all.Before = append(all.Before, g)
			}
		}
	}
	after := func(checks ...resource.Check) {
		for _, c := range checks {
			if !slices.Contains(all.After, c) {
				all.After = append(all.After, c)
			}
		}
	}
	for _, s := range b.Plan.ByHost[h.Name] {
		if s.Rollout != nil && isService(s.Resource.ID()) {
			before(s.Rollout.Before...)
			after(s.Rollout.After...)
			all.Drains = append(all.Drains, s.Rollout.Drains...)
		}
	}
	if !h.Has(inventory.RoleEtcd) && len(inv.With(inventory.RoleEtcd)) > 0 {
		before(resource.Gate{Check: resource.Check{Kind: resource.CheckEtcdWithout, Host: h.Name, Text: "etcd is healthy"}, Without: b.missing})
	}
	for _, g := range b.servers {
		if g.Host != h.Name {
			before(g)
		}
	}
	if len(b.ready) > 0 {
		before(resource.Gate{Check: resource.Check{Kind: resource.CheckOtherNodes, Text: "the other nodes are Ready"}, Asks: b.ready, Without: batch})
		if h.IsNode() {
			after(component.NodeReady(h.Name))
		}
	}
	return all
}

// podCheck returns the check that a new pod starts on a node and reaches a pod on a node outside
// the batch. It returns nil if the cluster has no pods for that check.
func (b *builder) podCheck(h inventory.Host, batch []string) *resource.Gate {
	if pods, err := b.Observed.Cluster.Pods(component.CheckPods); !h.IsNode() || len(b.ready) == 0 || err == nil && len(pods) == 0 {
		return nil
	}
	g := &resource.Gate{Check: resource.Check{Kind: resource.CheckNewPod, Host: h.Name, Text: "a new pod starts there"}}
	if i := slices.IndexFunc(b.ready, func(q fact.Query) bool { return !slices.Contains(batch, q.Name) }); i >= 0 {
		g.Asks = b.ready[i : i+1]
	}
	return g
}

// servingGroups are the rolling update groups whose packages are held back. The load balancers are not
// among them: no package restarts kinstall's own units, and a host gives up the VIP first.
var servingGroups = []string{model.GroupNetworks, model.GroupControlPlaneRuntimes, model.GroupWorkerRuntimes}

// heldPackages returns the packages whose upgrade would restart one of the cluster's services on a host.
func (b *builder) heldPackages(host string) []string {
	var held []string
	for _, s := range b.Plan.ByHost[host] {
		for _, input := range resource.InputsOf(s.Resource) {
			if p, ok := input.(resource.Package); ok && s.Rollout != nil && slices.Contains(servingGroups, s.Rollout.Group) {
				names := p.Names(b.Observed.Facts(host))
				held = append(held, names[:min(1, len(names))]...) // the others are tools
			}
		}
	}
	slices.Sort(held)
	return slices.Compact(held)
}

// checkDrain reports the pods that prevent the drain of a node. The node may be "".
func (b *builder) checkDrain(name string) {
	node, _ := b.Observed.Cluster.Node(name)
	b.Problems = append(b.Problems, preflight.BarePods(name, node.Pods)...)
	b.Risks = append(b.Risks, preflight.BudgetRisks(b.Plan.Inventory, name, node.Pods, true)...)
}

func reason(h candidate, r resource.Reboot) string {
	switch {
	case h.rebooted:
		return "already rebooted; check it and return it to service"
	case r.Finish:
		return "needs no reboot; check it and return it to service"
	case r.Begun:
		return "the interrupted run was about to reboot it"
	case r.IfRequired:
		return "reboots only if the upgrade requires it"
	}
	return cmp.Or(h.Required, "requested")
}

// fields describes the actions around a reboot, for display in a plan.
func (b *builder) fields(host string, r resource.Reboot, rollout model.Rollout) []resource.Field {
	var first, then []string
	add := func(list *[]string, is bool, text string) {
		if is {
			*list = append(*list, text)
		}
	}
	node, _ := b.Observed.Cluster.Node(host)
	stays := node.Unschedulable && node.Cordon != resource.CordonForTurn
	add(&first, rollout.Evacuate != "", "drain")
	add(&first, r.VIP.IsValid() && !r.Finish && r.Upgrade, "release the VIP")
	add(&first, r.Upgrade, "upgrade packages")
	add(&first, rollout.Batch != nil && !r.Finish, "leave Services")
	add(&first, r.VIP.IsValid() && !r.Finish && !r.Upgrade, "release the VIP")
	add(&first, r.Member && !r.Finish, "transfer etcd leadership")
	add(&then, true, "check services")
	add(&then, r.Pods != nil, "start a pod")
	add(&then, (rollout.Evacuate != "" || node.Unschedulable) && !stays, "uncordon")
	add(&then, stays, "keep the existing cordon")
	add(&then, rollout.Batch != nil, "wait for the workloads")
	fields := []resource.Field{{Name: "before", After: strings.Join(first, ", ")}, {Name: "held back", After: strings.Join(r.Held, ", ")}, {Name: "after", After: strings.Join(then, ", ")}}
	return slices.DeleteFunc(fields, func(f resource.Field) bool { return f.After == "" })
}

// addOutages reports what is unavailable while the hosts reboot, because no other host takes
// over.
func (d *run) addOutages(hosts []inventory.Host) {
	inv := d.Plan.Inventory
	add := func(code string, impact inventory.Impact, text string) {
		d.Disruptions = append(d.Disruptions, model.Disruption{Problem: model.Problem{Code: code, Host: model.Cluster, Summary: text}, Impact: impact})
	}
	var undrained, docker []string
	for _, h := range hosts {
		switch cause := d.outage(h); {
		case cause != "" && inv.Kubernetes():
			add("api-outage", inventory.ImpactAPIOutage, fmt.Sprintf("the API is unavailable while %s reboots: %s", h.Name, cause))
		case cause != "":
			add("etcd-outage", inventory.ImpactDisruption, fmt.Sprintf("etcd is unavailable while %s reboots: %s", h.Name, cause))
		}
		if h.IsNode() && !drains(inv) {
			undrained = append(undrained, h.Name)
		} else if !h.IsNode() && h.RunsContainers() {
			docker = append(docker, h.Name)
		}
	}
	if len(undrained) > 0 {
		add("pods-not-evicted", inventory.ImpactDisruption, fmt.Sprintf("the pods on %s are not evicted, and are down while their node reboots", model.FirstNames(undrained)))
	}
	if len(docker) > 0 {
		add("containers-stop", inventory.ImpactDisruption, fmt.Sprintf("the containers on %s stop, and only those with a restart policy start again", model.FirstNames(docker)))
	}
}

// outage returns why the API or etcd is unavailable without a host, or "".
func (d *run) outage(h inventory.Host) string {
	inv := d.Plan.Inventory
	switch member := h.Has(inventory.RoleEtcd); {
	case h.Has(inventory.RoleMaster) && len(inv.With(inventory.RoleMaster)) == 1:
		return "it is the only control-plane node"
	case member && etcd.Voters(d.View) == 1:
		return "it has the only etcd member"
	case member && etcd.Voters(d.View) == 2:
		return "one of two etcd members is not a quorum"
	case inv.Balances(h.Name) && len(inv.LoadBalancer.Hosts) == 1:
		return "it has the only load balancer"
	case inv.Kubernetes() && inv.Cluster.Endpoint.Address == h.Address:
		return "cluster.endpoint points to it"
	}
	return ""
}
