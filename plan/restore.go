package plan

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Restore returns a plan that replaces the data of all etcd members with a snapshot.
// Everything else is planned as usual: missing components are installed, and the cluster's
// objects are compared once etcd is running again.
func (p *Plan) Restore(s resource.Snapshot) *Plan {
	other := p.another()
	other.restores = &s
	return other
}

// RevisionBump is how far, at least, the revisions of a restored etcd are ahead of all that
// clients may have seen: they must never meet one again with other content. It is what
// etcd's own guide takes, and more than a week of 1500 writes a second.
const RevisionBump = 1_000_000_000

// mostBumps is how often, at most, an interrupted restoration has bumped revisions: a
// cluster that was restored every day for years is below it.
const mostBumps = 2000

// restoration computes what each member begins with, in inventory order. Its cluster is
// another one than any that hosts have data of: what is left of that can't take part in
// it. The token tells them apart. It follows from the snapshot, its bump, and from what the
// hosts had before, so that a restoration which was interrupted finds the members that have
// the data already, and gives the others the same.
func (p *Plan) restoration(observed Observed) []resource.EtcdRestore {
	inv := p.Inventory
	seed := resource.EtcdSnapshot{Snapshot: *p.restores, Members: map[string][]string{}, Directory: inv.Etcd.DataDir, Owner: hardening.EtcdUser, Log: logDirectory(inv)}
	var had []uint64 // 0 for a host without data
	for _, h := range inv.With(inventory.RoleEtcd) {
		seed.Members[h.Name] = []string{peerURL(*h)}
		facts, _ := observed.Learnt(h.Name)
		data, _ := facts.EtcdData(seed.Log) // one that can't be asked is a problem of its own
		had = append(had, data.ClusterID)
	}
	after := func(cluster uint64, bumps int64) resource.EtcdSnapshot {
		next := seed
		next.Bump = bumps * RevisionBump
		next.Token = fmt.Sprintf("%s-%s", inv.Cluster.Name, resource.SHA256(fmt.Appendf(nil, "%s %x %d", seed.Snapshot.SHA256, cluster, bumps))[:16])
		return next
	}
	now, seen := "", seed.Snapshot.Seen
	if found, err := observed.Cluster.EtcdMembers(); err == nil && found.Revision != 0 {
		now, seen = fmt.Sprintf("revision %d, now", found.Revision), max(seen, found.Revision)
	}
	begins := after(slices.Max(had), 1+(max(seen-seed.Snapshot.Revision, 0)+RevisionBump-1)/RevisionBump)
	for _, cluster := range had {
		for bumps := range int64(mostBumps) {
			if next := after(cluster, bumps+1); slices.Contains(had, next.ClusterID()) { // some have the data already
				begins = next
			}
		}
	}
	var members []resource.EtcdRestore
	for _, h := range inv.With(inventory.RoleEtcd) {
		member := begins
		member.Name = h.Name
		members = append(members, resource.EtcdRestore{EtcdSnapshot: member, Now: now})
	}
	return members
}

// beforeRestoration is what holds when the members begin: etcd is stopped, and what the
// cluster has now says nothing of what it will have.
func beforeRestoration(observed Observed, members []resource.EtcdRestore) Observed {
	hosts := maps.Clone(observed.Hosts)
	for _, m := range members {
		if o, ok := hosts[m.Name]; ok && o.Err == nil && !m.Restored(o.Facts) {
			o.Facts = withoutEtcd(o.Facts)
			hosts[m.Name] = o
		}
	}
	observed.Hosts, observed.Cluster, observed.ClusterErr = hosts, fact.NewSet(fact.Host{}), nil
	return observed
}

// checkRestoration returns the reasons to refuse a restore before etcd stops.
func (d *Delta) checkRestoration() []Problem {
	problems := d.Plan.checkBackup()
	for _, m := range d.restoration {
		if d.Unreachable[m.Name] != nil {
			problems = append(problems, Problem{m.Name, "can't be reached, and a restore needs every etcd member",
				"bring the host back. If it is lost permanently, remove it from the inventory or replace it"})
		}
	}
	if d.Upgrade != nil {
		problems = append(problems, Problem{Cluster, "the inventory specifies other versions than the hosts run, and a restore does not change versions",
			"set the versions that the hosts run, restore, and then upgrade. If an upgrade was interrupted, finish it first:\nkinstall apply " + shellWord(d.Plan.Inventory.Path)})
	}
	return problems
}

// restore returns the steps by which the members begin with the snapshot: none stops
// before all have the data ready, and none starts before all have stopped.
func (d *Delta) restore(o order) []Item {
	if len(d.restoration) == 0 {
		return nil
	}
	var items []Item
	var ready, stopped []StepID
	add := func(host string, res resource.Resource, awaits []StepID) StepID {
		step := &Step{Host: host, Resource: res, After: sortedIDs(awaits)}
		change, err := res.Diff(d.Observed.Facts(host))
		if err != nil {
			d.Problems = append(d.Problems, Problem{host, err.Error(), ""})
		}
		items = append(items, Item{step, &change})
		return step.ID()
	}
	units := map[string]*Item{}
	for i := range d.Items {
		if item := &d.Items[i]; item.Step.Resource.ID() == EtcdUnit {
			item.Step.Rollout = nil // they start together, as for the first time
			units[item.Step.Host] = item
		}
	}
	for _, m := range d.restoration {
		if unit := units[m.Name]; unit != nil {
			ready = append(ready, add(m.Name, m.EtcdSnapshot, unit.Step.After))
		}
	}
	for _, m := range d.restoration {
		if units[m.Name] != nil {
			stopped = append(stopped, add(m.Name, m, ready))
		}
	}
	for _, m := range d.restoration {
		if unit := units[m.Name]; unit != nil {
			o.wait(unit.Step.ID(), stopped...)
			if unit.Change.Changes() { // whatever it does now, it is stopped then
				unit.Change.Reasons = []resource.Reason{{Cause: resource.Follows, Text: "starts with the backup's data"}}
			}
		}
	}
	for i := range d.Items {
		if item := &d.Items[i]; item.Step.Host == Cluster && item.Change.Action == resource.Deferred {
			item.Change.Reasons = []resource.Reason{{Cause: resource.Unknown, Text: "the cluster will have what the backup has"}}
		}
	}
	d.restartControlPlane(d.restoration[0].Now != "")
	return slices.Concat(items, d.lostNodes(), d.restartWorkloads(o))
}

// crashLoop is how long a program has to run before its kubelet starts the next one at once
// again, and does not count how often it ended before.
const crashLoop = 10 * time.Minute

// restartControlPlane has the control plane begin with what etcd has now. Since all earlier
// revisions are marked as compacted, every client lists anew by itself. But a restored object
// has the version that it had at the snapshot, and some programs keep the highest one that
// they have seen: API servers of quotas (quotaAccessor.checkCache in Kubernetes' source),
// controller managers of volumes and claims (storeObjectUpdate), schedulers of these
// (AssumeCache). Kubelets and kube-proxies compare none.
func (d *Delta) restartControlPlane(served bool) {
	for _, item := range d.Items {
		pod, ok := item.Step.Resource.(resource.StaticPod)
		if !ok || item.Change.Action != resource.NoOp {
			continue // it starts anew in any case
		}
		found, err := d.Observed.Facts(item.Step.Host).Pod(pod.Name)
		if err != nil || !found.Running || !served && found.Attempt > 0 && found.Age < crashLoop {
			continue // one that ends again and again for lack of etcd has nothing in memory
		}
		item.Change.Action, item.Change.Evidence = resource.Restart, strconv.Itoa(found.PID)
		item.Change.Reasons = []resource.Reason{{Cause: resource.Follows, Text: "restart: it has newer versions of objects in memory than etcd will have, and would go by them"}}
	}
}

// lostNodes removes the nodes of hosts that the inventory lacks. Kubernetes would take them
// for machines that come back, and start their pods elsewhere after minutes only: those of
// the name service, perhaps.
func (d *Delta) lostNodes() []Item {
	serves := d.apiServerGates()
	var gone []string
	for id := range d.Plan.shared(d.Observed).Resources {
		name := resource.ID(id).Name()
		if _, stays := d.Plan.Inventory.Host(name); resource.ID(id).Kind() == resource.KindHost && !stays {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	var items []Item
	for _, name := range gone {
		items = append(items, Item{
			&Step{Host: Cluster, Resource: resource.Orphan{Was: resource.NewID(resource.KindNode, name)}, After: serves},
			&resource.Change{Action: resource.Delete, Reasons: []resource.Reason{{Cause: resource.Intent, Text: "its host is not in the inventory"}}},
		})
	}
	return items
}
