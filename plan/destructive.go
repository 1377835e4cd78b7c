package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Impact classifies a destructive change.
type Impact = inventory.Impact

// The impacts. See package inventory.
const (
	ImpactDataLoss    = inventory.ImpactDataLoss
	ImpactDecryption  = inventory.ImpactDecryption
	ImpactHostRemoval = inventory.ImpactHostRemoval
	ImpactCredentials = inventory.ImpactCredentials
	ImpactAPIOutage   = inventory.ImpactAPIOutage
	ImpactDisruption  = inventory.ImpactDisruption
)

// impactOrder lists the impacts, the most severe first.
var impactOrder = []Impact{ImpactDataLoss, ImpactDecryption, ImpactHostRemoval, ImpactCredentials, ImpactAPIOutage, ImpactDisruption}

// DestructiveChange is an effect of a delta that the user must see before confirming it.
type DestructiveChange struct {
	Impact  Impact
	Summary string // a full sentence that names the hosts or objects
	Hint    string // how to avoid the effect or prepare for it; may be empty
}

// Destructive returns the delta's destructive changes, the most severe first.
func (d *Delta) Destructive() []DestructiveChange {
	if d.Plan.Reboots() { // the other comparisons would report pending changes of the inventory
		return slices.Concat(d.evictedEmptyDirs(), d.disruptiveSettings())
	}
	all := slices.Concat(
		d.resetHosts(),
		d.replacedEtcdData(),
		d.deletedObjects(),
		d.deletedByKubernetes(),
		d.revertedAddons(),
		d.evictedEmptyDirs(),
		d.shortenedRetention(),
		destructiveFor(d.LayerRepairs(), ImpactDataLoss, "the repair of image layers on %s discards the writable layers of the containers that use them", "copy the files that you need from these containers first, with `kubectl cp`; volumes are kept"),
		d.decryptedResources(),
		d.removedHosts(),
		d.retiredKeys(),
		d.removedLogins(),
		d.apiOutages(),
		d.disruptiveSettings(),
		d.takeoverEffects(),
	)
	slices.SortStableFunc(all, func(a, b DestructiveChange) int {
		return cmp.Compare(slices.Index(impactOrder, a.Impact), slices.Index(impactOrder, b.Impact))
	})
	return all
}

// changesOfType returns the items that change a resource of type R, with that resource.
func changesOfType[R resource.Resource](d *Delta) func(func(Item, R) bool) {
	return func(yield func(Item, R) bool) {
		for _, item := range d.Items {
			if r, ok := item.Step.Resource.(R); ok && item.Change.Changes() && !yield(item, r) {
				return
			}
		}
	}
}

// firstNames joins the first few names for a message, and adds "and N more" for the rest. The
// detailed plan lists all names.
func firstNames(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// destructiveFor returns one DestructiveChange. Its summary is the format string with all
// subjects, such as host names, in place of %s. It returns nil if there are no subjects.
func destructiveFor(subjects []string, impact Impact, format, hint string) []DestructiveChange {
	if len(subjects) == 0 {
		return nil
	}
	return []DestructiveChange{{impact, fmt.Sprintf(format, strings.Join(subjects, ", ")), hint}}
}

func (d *Delta) disruptiveSettings() []DestructiveChange {
	var all []DestructiveChange
	for _, c := range d.Disruptions {
		if c.Impact == ImpactHostRemoval && len(d.removedHosts()) > 0 {
			continue // removedHosts already reports this change
		}
		summary := c.Summary
		if c.Host != Cluster {
			summary = "on " + c.Host + ", " + summary
		}
		all = append(all, DestructiveChange{c.Impact, summary, c.Hint})
	}
	return all
}

func (d *Delta) resetHosts() []DestructiveChange {
	var hosts []string
	for item := range changesOfType[resource.Reset](d) {
		hosts = append(hosts, item.Step.Host)
	}
	if !d.Plan.Dismantles() {
		return destructiveFor(hosts, ImpactDataLoss, "the reset deletes the containers, pod volumes and any etcd data and snapshots on %s", "copy the data that you need from these hosts first")
	}
	return slices.Concat(
		destructiveFor(hosts, ImpactDataLoss, "the reset deletes the whole cluster: all objects, containers, pod volumes and etcd snapshots on %s", "`kinstall backup` saves the cluster's objects first; it does not save volumes"),
		destructiveFor(hosts, ImpactHostRemoval, "the cluster is uninstalled from %s", ""))
}

func (d *Delta) replacedEtcdData() []DestructiveChange {
	var restored, cleared []string
	var snapshot resource.Snapshot
	for item, r := range changesOfType[resource.EtcdRestore](d) {
		restored, snapshot = append(restored, item.Step.Host), r.Snapshot
	}
	for item, r := range changesOfType[resource.EtcdData](d) {
		if exists(d.Observed.Facts(item.Step.Host), r.Directory) {
			cleared = append(cleared, item.Step.Host)
		}
	}
	all := destructiveFor(cleared, ImpactDataLoss, "the etcd data on %s is moved aside, which deletes any data that was moved aside there before", "")
	if len(restored) == 0 {
		return all
	}
	return append(all,
		DestructiveChange{ImpactDataLoss, fmt.Sprintf("the restore discards everything that was written after the snapshot (%s)", snapshot), "`kinstall restore -undo` returns to the data that etcd has now"},
		DestructiveChange{ImpactAPIOutage, fmt.Sprintf("the API is unavailable while etcd is restored on %s", strings.Join(restored, ", ")), ""})
}

func (d *Delta) evictedEmptyDirs() []DestructiveChange {
	var nodes, pods []string
	for _, item := range d.Items {
		name := drainedNode(item)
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
	return []DestructiveChange{{ImpactDataLoss, fmt.Sprintf("draining %s deletes the emptyDir volumes of %s", strings.Join(nodes, ", "), strings.Join(pods, ", ")), "copy the data that you need first, with `kubectl cp`"}}
}

// drainedNode returns the node that an item drains, or "".
func drainedNode(item Item) string {
	if !item.Change.Changes() {
		return ""
	}
	switch r := item.Step.Resource.(type) {
	case resource.Drain:
		return r.Node
	case resource.Node:
		if r.Schedule == resource.Drained {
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
func (d *Delta) shortenedRetention() []DestructiveChange {
	var all []DestructiveChange
	applied := d.storedHistory().log.Settings
	for _, limit := range []struct{ setting, files string }{{"backup.keep", "etcd snapshots"}, {"audit.max_age", "audit logs"}, {"audit.max_backups", "audit logs"}} {
		before, _ := strconv.Atoi(applied[limit.setting]) // 0 if unset
		if after, err := strconv.Atoi(d.Plan.fingerprints[limit.setting]); err == nil && after < before {
			all = append(all, DestructiveChange{ImpactDataLoss, fmt.Sprintf("%s is lowered from %d to %d, so hosts delete their oldest %s", limit.setting, before, after, limit.files), "copy the files that you need first"})
		}
	}
	return all
}

// decryptedResources reports the API resources, such as Secrets, that are encrypted in etcd now and
// will be stored unencrypted.
//
// It compares the API servers' keys with the inventory instead of reading the planned steps. Those
// steps are left out of the delta if there is a problem, such as a missing key file.
func (d *Delta) decryptedResources() []DestructiveChange {
	if d.Plan.Dismantles() {
		return nil
	}
	holders, _ := d.Plan.keyholders(d.Observed)
	var names []string
	for _, h := range holders {
		for name, keys := range h.Ring {
			if len(d.Plan.keyring[name]) == 0 && slices.ContainsFunc(keys, func(key resource.StorageKey) bool { return !key.Is(resource.InTheClear()) }) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return destructiveFor(slices.Compact(names), ImpactDecryption, "all %s are decrypted and stored in etcd as plaintext", "to keep them encrypted, list them in `resources` of the `encryption` block")
}

// removedHosts reports the hosts that are removed from the cluster, and the hosts that lose a role.
func (d *Delta) removedHosts() []DestructiveChange {
	if d.Plan.Dismantles() {
		return nil // resetHosts reports the uninstall
	}
	var hosts, nodes, controlPlane, members []string
	for _, l := range d.Leaving {
		postponed := slices.ContainsFunc(d.Later, func(p Postponed) bool { return p.Item.Step.Resource.ID() == resource.Host{Name: l.Name}.ID() })
		if !postponed {
			hosts = append(hosts, l.Name)
		}
	}
	for item, orphan := range changesOfType[resource.Orphan](d) {
		switch {
		case orphan.Was.Kind() == resource.KindNode && !model.IsLeaving(d.Leaving, orphan.Was.Name()):
			nodes = append(nodes, orphan.Was.Name())
		case model.IsLeaving(d.Leaving, item.Step.Host):
		case orphan.Was == layout.UnitID(KubeletUnit):
			nodes = append(nodes, item.Step.Host)
		case orphan.Was == layout.PodID(layout.APIServerPod):
			controlPlane = append(controlPlane, item.Step.Host)
		}
	}
	for _, r := range changesOfType[resource.EtcdRemoval](d) {
		members = append(members, r.Entry.String())
	}
	hint := "to keep a host, put its `host` block back into the inventory"
	if d.Plan.reset != nil && len(d.Plan.reset.hosts) > 0 {
		hint = "" // the user named the hosts on the command line
	}
	return slices.Concat(
		destructiveFor(hosts, ImpactHostRemoval, "hosts are removed from the cluster: %s", hint),
		destructiveFor(nodes, ImpactHostRemoval, "Kubernetes no longer runs pods on %s", ""),
		destructiveFor(controlPlane, ImpactHostRemoval, "the control plane is removed from %s", ""),
		destructiveFor(members, ImpactHostRemoval, "etcd members are removed: %s", ""))
}
