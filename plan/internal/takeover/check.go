package takeover

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// settings returns the settings that kubeadm's saved files depend on. A rollback is possible only
// while they are unchanged.
func (c Cluster) settings() map[string]string {
	inv := c.Inventory
	addresses := func(role string) string {
		var all []string
		for _, h := range model.ByName(inv.With(role)) {
			all = append(all, h.Name+"="+h.Address.String())
		}
		return strings.Join(all, ",")
	}
	var cas, rings []string
	for _, name := range layout.AuthorityNames() {
		cas = append(cas, c.PKI[name].Signer)
	}
	for _, name := range c.Keyring.Resources() {
		rings = append(rings, name+": "+c.Keyring.Words(name))
	}
	endpoint := fmt.Sprint(inv.Cluster.Endpoint, inv.Cluster.Endpoint.Address)
	if inv.LoadBalancer != nil {
		endpoint += " " + inv.LoadBalancer.Kind
	}
	return map[string]string{
		"the API endpoint":        endpoint,
		"cluster.version":         inv.Cluster.Version,
		"etcd.version":            inv.Etcd.Version,
		"etcd.data_dir":           inv.Etcd.DataDir,
		"etcd.access":             inv.Etcd.Access,
		"runtime.version":         inv.Runtime.Version,
		"network.kind":            inv.Network.Kind,
		"kube_proxy.mode":         inv.KubeProxy.Mode,
		"the control-plane nodes": addresses(inventory.RoleMaster),
		"the etcd members":        addresses(inventory.RoleEtcd),
		"the CAs":                 strings.Join(cas, ","),
		"the encryption keys":     strings.Join(rings, ","),
	}
}

// Changed returns the settings whose values differ from those that the given hosts recorded when
// they were imported.
func (c Cluster) Changed(observed model.Observed, hosts []string) []string {
	changed, now := map[string]bool{}, c.settings()
	for _, host := range hosts {
		facts, _ := observed.Learnt(host)
		for name, value := range facts.Host.State.Imported {
			if current, known := now[name]; known && current != value {
				changed[name] = true
			}
		}
		// The issuer is not recorded, because import accepts only the default.
		if issuer := c.Inventory.Cluster.ServiceAccountIssuer; len(facts.Host.State.Imported) > 0 && issuer != "" && issuer != component.ServiceAccountIssuer(c.Inventory) {
			changed["cluster.service_account_issuer"] = true
		}
	}
	return slices.Sorted(maps.Keys(changed))
}

var (
	etcdImage     = regexp.MustCompile(`image: *\S*:v?(\d+\.\d+\.\d+)`)
	systemdCgroup = regexp.MustCompile(`(?m)^\s*SystemdCgroup\s*=\s*(true|false)`)
)

// Conflicts returns the differences between the inventory and the running cluster that a pending
// takeover must not apply, each as a noun phrase. Workloads could notice such a change, or a
// rollback could not undo it.
func (c Cluster) Conflicts(observed model.Observed) []string {
	inv := c.Inventory
	var all []string
	add := func(conflicts bool, format string, args ...any) {
		if conflicts {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	onHosts := func(format string, conflicts func(inventory.Host, fact.Set) bool) {
		var names []string
		for _, h := range inv.Hosts {
			if facts, ok := observed.Learnt(h.Name); ok && conflicts(h, facts) {
				names = append(names, h.Name)
			}
		}
		if len(names) > 0 {
			add(true, format, model.Enumerate(names))
		}
	}
	for _, name := range c.Changed(observed, c.Pending(observed)) {
		add(true, "a change of %s", name)
	}
	add(inv.Cluster.Hardening == inventory.HardeningCIS, "hardening = %q", inv.Cluster.Hardening)
	add(inv.Network.Bridged(), "network %q", inv.Network.Kind)
	add(inv.Runtime.Kind != inventory.RuntimeContainerd, "runtime %q", inv.Runtime.Kind)
	add(inv.Etcd.Access == inventory.EtcdAccessRoles, "etcd.access = %q", inv.Etcd.Access)
	if b := inv.LoadBalancer; b != nil {
		add(b.Kind != inventory.BalancerLocal && b.Kind != inventory.BalancerExternal, "load_balancer %q", b.Kind)
	}
	onHosts("new hosts (%s)", func(_ inventory.Host, facts fact.Set) bool { return len(facts.Host.State.Resources) == 0 })
	onHosts("other roles for %s", func(h inventory.Host, facts fact.Set) bool {
		differs := func(role string, id resource.ID, manifest string) bool {
			_, recorded := facts.Host.State.Record(string(id))
			return h.Has(role) != (recorded || exists(facts, manifest) && !h.Has(role))
		}
		_, node := facts.Host.State.Record(string(kubeletID))
		return isPending(facts) && (h.IsNode() != node || differs(inventory.RoleMaster, serverID, serverID.Name()) || differs(inventory.RoleEtcd, layout.EtcdUnit, resource.KubeadmEtcdManifest))
	})
	onHosts("another etcd.version than the one on %s", func(_ inventory.Host, facts fact.Set) bool {
		manifest, _ := facts.File(resource.KubeadmEtcdManifest)
		match := etcdImage.FindSubmatch(manifest.Content)
		return match != nil && string(match[1]) != inv.Etcd.Version
	})
	onHosts("another runtime.cgroup_driver than containerd's on %s", func(h inventory.Host, facts fact.Set) bool {
		config, _ := facts.File(layout.ContainerdConfig)
		match := systemdCgroup.FindSubmatch(config.Content)
		return match != nil && isKubeadms(facts, containerdID) && h.Runtime != nil && (string(match[1]) == "false") != (h.Runtime.CgroupDriver == inventory.CgroupFS)
	})
	onHosts("other encryption keys than those of the API server on %s", func(h inventory.Host, facts fact.Set) bool {
		return c.Covers(h.Name) && isKubeadms(facts, serverID) && !c.keepsKeys(facts)
	})
	return all
}

// Begun reports whether kinstall runs a service on any host.
func (c Cluster) Begun(observed model.Observed) bool {
	return len(c.hosts(observed, func(facts fact.Set) bool {
		_, node := facts.Host.State.Record(string(kubeletID))
		return node && !isKubeadms(facts, containerdID)
	})) > 0
}

// handovers describes how a unit replaces kubeadm's service, as the fields of its change.
var handovers = map[resource.ID][]resource.Field{
	kubeletID: {{Name: "masks", After: resource.KubeadmDropIn}},
	proxyID:   {{Name: "runs as", Before: "pod of the DaemonSet", After: "unit"}},
	layout.EtcdUnit: {
		{Name: "runs as", After: "kinstall's unit, with the same data"},
		{Name: "suspends", After: "the API servers for up to 3 s, if this member must transfer its leadership"},
	},
}

// describe completes the planned change of a step on an imported host. It names the takeover as
// the reason for a restart, hides the credentials in kubeadm's files, and lists the changed settings.
func describe(item model.Item, facts fact.Set) {
	change, id := item.Change, item.Step.Resource.ID()
	if !isImported(facts) || !change.Changes() {
		return
	}
	if change.Text != nil {
		shown := change.Text.Redacted()
		change.Text, change.Settings = &shown, changedSettings(id, shown, facts)
	}
	if isKubeadms(facts, id) && (change.Action == resource.Restart || change.Action == resource.Update) {
		change.Reasons = []resource.Reason{{Cause: resource.Intent, Text: "restart: kinstall takes it over from kubeadm"}}
	}
	if isKubeadms(facts, id) {
		change.Fields = append(change.Fields, handovers[id]...)
	}
}

// Prepare returns the step that prepares the cluster's objects for the takeover.
func (c Cluster) Prepare(observed model.Observed) model.Item {
	r := resource.Takeover{Action: resource.TakeoverPrepare, Effects: []resource.Field{{Name: "saves", After: "CoreDNS's objects, in the ConfigMap kube-system/kinstall-kubeadm"}}}
	for _, host := range c.HostNames {
		if !c.Has(host, proxyID) {
			continue
		}
		r.Proxy = true
		facts := observed.Facts(host)
		if unit, _ := facts.Unit(layout.KubeProxyUnit); !isKubeadms(facts, proxyID) || unit.Running() && unit.Started != "" {
			r.Proxied = append(r.Proxied, host)
		}
	}
	if r.Proxy {
		r.Effects = append(r.Effects, resource.Field{Name: "restricts", After: "the kube-proxy DaemonSet to the nodes that are not taken over; its pods keep running"})
	}
	return newItem(model.Cluster, r, nil)
}

func newItem(host string, r resource.Takeover, after []model.StepID) model.Item {
	change, _ := r.Diff(fact.Set{}) // never fails
	return model.Item{Step: &model.Step{Host: host, Resource: r, After: model.SortedIDs(after)}, Change: &change}
}

// keepsKeys reports whether kinstall can read with every key of kubeadm's API server, and would
// write with the same keys. kubeadm's file can then read all data after a rollback.
func (c Cluster) keepsKeys(facts fact.Set) bool {
	if !hasAPIServer(facts) {
		return true
	}
	ring := c.keyring(facts)
	if ring != nil && len(ring) == 0 {
		return false
	}
	for _, name := range append(ring.Resources(), c.Keyring.Resources()...) {
		if !ring.Of(name)[0].Is(c.Keyring.Of(name)[0]) {
			return false
		}
	}
	for _, key := range ring.Keys() {
		if !key.Secret() && key.Endpoint == "" && key != resource.InTheClear() {
			return false
		}
	}
	return true
}
