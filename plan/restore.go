package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Restore returns a plan that replaces the data of all etcd members with a snapshot.
// Everything else is planned as usual: missing components are installed, and the cluster's
// objects are compared once etcd is running again.
func (p *Plan) Restore(s resource.Snapshot) *Plan {
	other := p.clone()
	other.restores = &s
	return other
}

// RevisionBump is a safety margin for a restore. The restored etcd starts at least this many
// revisions above any revision that clients may have seen. Without the margin, clients could see
// the same revision twice with different content. The value comes from etcd's documentation, and is
// more than a week of writes at 1500 writes a second.
const RevisionBump = 1_000_000_000

// maxBumps limits a search in etcdRestores. To resume an interrupted restore, that function must
// find out which multiple of RevisionBump the restore used, so it tries each multiple up to this
// limit. A cluster that is restored daily for years stays below the limit.
const maxBumps = 2000

// etcdRestores returns the restore operation for each etcd member, in inventory order.
//
// The restored cluster gets a new cluster token, and therefore a new cluster ID. This prevents
// members with old data from joining it.
//
// The token is not random. It is derived from the snapshot, the revision bump and the previous
// cluster ID. After an interruption, the next restore can therefore compute the same token. It
// recognizes the members that are already restored, and restores the remaining members with that
// token.
func (p *Plan) etcdRestores(observed Observed) []resource.EtcdRestore {
	inv := p.Inventory
	seed := resource.EtcdSnapshot{Snapshot: *p.restores, Members: map[string][]string{}, Directory: inv.Etcd.DataDir, Owner: hardening.EtcdUser, Log: layout.LogDirectory(inv)}
	var had []uint64 // each member's current cluster ID, or 0 without data
	for _, h := range inv.With(inventory.RoleEtcd) {
		seed.Members[h.Name] = []string{peerURL(*h)}
		facts, _ := observed.Learnt(h.Name)
		data, _ := facts.EtcdData(seed.Log) // ignore the error: checkRestore reports unreachable members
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
		for bumps := range int64(maxBumps) {
			if next := after(cluster, bumps+1); slices.Contains(had, next.ClusterID()) { // some members are already restored with this token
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

// beforeRestore returns the observed state as it will be when the restore starts: etcd is
// stopped, and the cluster's current objects are discarded.
func beforeRestore(observed Observed, members []resource.EtcdRestore) Observed {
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

// checkRestore returns the reasons to refuse a restore before etcd stops.
func (d *Delta) checkRestore() []Problem {
	problems := d.Plan.checkBackup()
	for _, m := range d.restores {
		if d.Unreachable[m.Name] != nil {
			problems = append(problems, Problem{Host: m.Name, Summary: "can't be reached, and a restore needs every etcd member",
				Hint: "bring the host back. If it is lost permanently, remove it from the inventory or replace it"})
		}
	}
	if d.Upgrade != nil {
		problems = append(problems, Problem{Host: Cluster, Summary: "the inventory specifies other versions than the hosts run, and a restore does not change versions",
			Hint: "set the versions that the hosts run, restore, and then upgrade. If an upgrade was interrupted, finish it first:\nkinstall apply " + model.ShellWord(d.Plan.Inventory.Path)})
	}
	return problems
}
