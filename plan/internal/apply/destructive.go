package apply

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/podnetwork"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/internal/workload"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Destructive returns the destructive changes of a delta, in no particular order.
func (Ordinary) Destructive(d *Delta) []model.DestructiveChange {
	return append(d.Losses(), d.apiOutages()...)
}

// Losses returns the destructive changes other than outages of the API during restarts.
func (d *Delta) Losses() []model.DestructiveChange {
	addons := d.AddonChanges()
	return slices.Concat(
		d.clearedEtcdData(),
		addons.Deleted(),
		addons.DeletedByKubernetes(),
		addons.Reverted(),
		podnetwork.Removed(d.View, d.Items),
		d.EvictedEmptyDirs(),
		d.shortenedRetention(),
		upgrade.DroppedFields(d.Plan, d.Observed),
		health.Losses(d.Health),
		d.decryptedResources(),
		d.removedHosts(),
		d.retiredKeys(),
		d.removedLogins(),
		d.DisruptiveSettings(),
		workload.Outages(d.Workloads),
	)
}

// DisruptiveSettings reports the delta's Disruptions.
func (d *Delta) DisruptiveSettings() []model.DestructiveChange {
	var all []model.DestructiveChange
	for _, c := range d.Disruptions {
		if c.Impact == inventory.ImpactHostRemoval && len(d.removedHosts()) > 0 {
			continue // removedHosts already reports this change
		}
		summary := c.Summary
		if c.Host != model.Cluster {
			summary = "on " + c.Host + ", " + summary
		}
		all = append(all, model.DestructiveChange{Code: c.Code, Impact: c.Impact, Summary: summary, Hint: c.Hint})
	}
	return all
}

func (d *Delta) clearedEtcdData() []model.DestructiveChange {
	var hosts []string
	for item, r := range model.ChangesOf[resource.EtcdData](d.Items) {
		if model.Exists(d.Observed.Facts(item.Step.Host), r.Directory) {
			hosts = append(hosts, item.Step.Host)
		}
	}
	return model.DestructiveFor("etcd-data-moved-aside", hosts, inventory.ImpactDataLoss, "the etcd data on %s is moved aside, which deletes any data that was moved aside there before", "")
}

// EvictedEmptyDirs reports the emptyDir volumes that drains delete.
func (d *Delta) EvictedEmptyDirs() []model.DestructiveChange {
	var nodes, pods []string
	for _, item := range d.Items {
		name := d.drainedNode(item)
		if name == "" || slices.Contains(nodes, name) {
			continue
		}
		node, _ := d.Observed.Cluster.Node(name) // a node that was not observed lists no pods
		for _, pod := range node.Pods {
			if pod.EmptyDir {
				pods = append(pods, pod.String())
			}
		}
		if slices.ContainsFunc(node.Pods, func(pod fact.NodePod) bool { return pod.EmptyDir }) {
			nodes = append(nodes, name)
		}
	}
	if len(pods) == 0 {
		return nil
	}
	return []model.DestructiveChange{{Code: "emptydirs-deleted", Impact: inventory.ImpactDataLoss, Summary: fmt.Sprintf("draining %s deletes the emptyDir volumes of %s", strings.Join(nodes, ", "), strings.Join(pods, ", ")), Hint: "copy the data that you need first, with `kubectl cp`"}}
}

// drainedNode returns the node that an item drains, or "".
func (d *Delta) drainedNode(item model.Item) string {
	if !item.Change.Changes() {
		return ""
	}
	switch r := item.Step.Resource.(type) {
	case resource.Drain:
		return r.Node
	case resource.Node:
		if found, _ := d.Observed.Cluster.Node(r.Name); r.Schedule == resource.Drained && !found.Drained() {
			return r.Name
		}
	}
	if rollout := item.Step.Rollout; rollout != nil {
		return rollout.Evacuate
	}
	return ""
}

// shortenedRetention reports settings that now keep fewer etcd snapshots or audit logs, because the
// hosts then delete their oldest files. It reads the previous values from the apply history.
func (d *Delta) shortenedRetention() []model.DestructiveChange {
	var all []model.DestructiveChange
	applied := d.storedHistory().log.Settings
	for _, limit := range []struct{ setting, files string }{{"backup.keep", "etcd snapshots"}, {"audit.max_age", "audit logs"}, {"audit.max_backups", "audit logs"}} {
		before, _ := strconv.Atoi(applied[limit.setting]) // 0 if unset
		if after, err := strconv.Atoi(d.Plan.Fingerprints[limit.setting]); err == nil && after < before {
			all = append(all, model.DestructiveChange{Code: "retention-lowered", Impact: inventory.ImpactDataLoss, Summary: fmt.Sprintf("%s is lowered from %d to %d, so hosts delete their oldest %s", limit.setting, before, after, limit.files), Hint: "copy the files that you need first"})
		}
	}
	return all
}

// decryptedResources reports the API resources, such as Secrets, that are encrypted in etcd now and
// will be stored unencrypted.
//
// It compares the API servers' keys with the inventory instead of reading the planned steps. Those
// steps are left out of the delta if there is a problem, such as a missing key file.
func (d *Delta) decryptedResources() []model.DestructiveChange {
	holders, _ := keys.Holders(d.Plan, d.Observed)
	var names []string
	for _, h := range holders {
		for name, ring := range h.Ring {
			if len(d.Plan.Keyring[name]) == 0 && slices.ContainsFunc(ring, func(key resource.StorageKey) bool { return !key.Is(resource.InTheClear()) }) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return model.DestructiveFor("data-decrypted", slices.Compact(names), inventory.ImpactDecryption, "all %s are decrypted and stored in etcd as plaintext", "to keep them encrypted, list them in `resources` of the `encryption` block")
}

// removedHosts reports the hosts that are removed from the cluster, and the hosts that lose a role.
func (d *Delta) removedHosts() []model.DestructiveChange {
	var hosts, nodes, controlPlane, members []string
	for _, l := range d.Leaving {
		postponed := slices.ContainsFunc(d.Later, func(p Postponed) bool { return p.Item.Step.Resource.ID() == resource.Host{Name: l.Name}.ID() })
		if !postponed {
			hosts = append(hosts, l.Name)
		}
	}
	for item, orphan := range model.ChangesOf[resource.Orphan](d.Items) {
		switch {
		case orphan.Was.Kind() == resource.KindNode && !model.IsLeaving(d.Leaving, orphan.Was.Name()):
			nodes = append(nodes, orphan.Was.Name())
		case model.IsLeaving(d.Leaving, item.Step.Host):
		case orphan.Was == layout.UnitID(layout.KubeletUnit):
			nodes = append(nodes, item.Step.Host)
		case orphan.Was == layout.PodID(layout.APIServerPod):
			controlPlane = append(controlPlane, item.Step.Host)
		}
	}
	for _, r := range model.ChangesOf[resource.EtcdRemoval](d.Items) {
		members = append(members, r.Entry.String())
	}
	hint := "to keep a host, put its `host` block back into the inventory"
	if slices.ContainsFunc(d.Leaving, func(l model.Departure) bool { return l.Block != nil }) {
		hint = "" // the user named the hosts on the command line
	}
	return slices.Concat(
		model.DestructiveFor("hosts-removed", hosts, inventory.ImpactHostRemoval, "hosts are removed from the cluster: %s", hint),
		model.DestructiveFor("nodes-removed", nodes, inventory.ImpactHostRemoval, "Kubernetes no longer runs pods on %s", ""),
		model.DestructiveFor("control-plane-removed", controlPlane, inventory.ImpactHostRemoval, "the control plane is removed from %s", ""),
		model.DestructiveFor("etcd-members-removed", members, inventory.ImpactHostRemoval, "etcd members are removed: %s", ""))
}
