// Package restore plans `kinstall restore`, which replaces the data of all etcd members with a
// snapshot.
package restore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/health"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/rolling"
	"github.com/kinstall/kinstall/plan/internal/settings"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Planner plans a restore. It installs missing components as an apply does, and compares the
// cluster's objects once etcd is running again.
type Planner struct {
	apply.Ordinary
	Snapshot resource.Snapshot
}

// Departures returns no hosts, because no API server could drain them. The next apply removes them.
func (Planner) Departures(*model.Index, model.Observed) []model.Departure { return nil }

// StoredQueries returns no queries, because only the keys of the backup matter.
func (Planner) StoredQueries(*model.Index, model.Observed) []fact.Query { return nil }

// Diff composes the stages of an apply, without those that protect etcd's members and its current
// data. All members start as a new cluster, and the API is down until then.
func (r Planner) Diff(current model.View) *apply.Delta {
	v, p := current, current.Plan
	members := r.etcdRestores(current)
	v.Observed = beforeRestore(current.Observed, members)

	d := apply.Check(v, r.Snapshot.Size, "")
	if i := slices.IndexFunc(d.Problems, func(p model.Problem) bool { return p.Code == apply.CodeSecondCluster }); i >= 0 {
		d.Problems = slices.Delete(d.Problems, i, i+1)
		d.Risks = append(d.Risks, model.Problem{Code: apply.CodeSecondCluster, Host: model.Cluster, Summary: "the nodes join a new control plane; keep the old control-plane nodes switched off"})
	}
	if catchesUp(v, d.Upgrade) { // the API is down, so this is no rolling upgrade
		d.Risks, d.Upgrade = append(d.Risks, catchUpRisk(d.Upgrade)), nil
		d.Problems = slices.DeleteFunc(d.Problems, concernsRollingUpgrade)
	}
	var keyProblems []model.Problem
	d.Keys, keyProblems = keys.Changes(p, v.Observed, r.backupKeys)
	items, stepProblems := apply.Compare(d, nil)
	d.Add(model.Findings{Problems: slices.Concat(keyProblems, r.checkRestore(d, members), stepProblems), Risks: r.backupRisks(p)})
	var etcdFiles []model.StepID
	for _, item := range items {
		if unit, ok := item.Step.Resource.(resource.Unit); ok && unit.ID() == layout.EtcdUnit {
			etcdFiles = append(etcdFiles, model.InputSteps(item.Step.Host, unit.Inputs)...)
			if item.Change.Changes() {
				etcd.AbandonSnapshots(v, item)
			}
		}
	}
	d.Health = health.Check(v, items, true)

	addons := addon.Compare(v, items, d.Upgrade != nil)
	apply.ActivateGates(addons.Items, func(resource.ID) bool { return true })
	d.ReplacesData, d.Scheme = true, steps{members, r.backupLacksCA(p), etcd.NeedsRestore(current) != nil, d.HandedOver()}.scheme()
	d.Arrange(addons, apply.PruneExceptAddons(v, addons))
	turns, risks := rolling.Schedule(v, d.Items, rolling.Options{Upgrade: d.Upgrade, APIDown: true, Shared: etcdFiles})
	d.Turns, d.Risks = turns, append(d.Risks, risks...)

	// The restore writes etcd's data directory and the Node objects itself.
	v.Observed.Cluster = current.Observed.Cluster
	d.Problems, d.Disruptions = settings.Check(v, d.Problems, "etcd.data_dir", "host.pod_subnet", "host.pod_subnet_v6")
	d.Postpone()
	return d
}

// Destructive reports one outage of the API in place of those of the single restarts.
func (r Planner) Destructive(d *apply.Delta) []model.DestructiveChange {
	var hosts []string
	for item := range model.ChangesOf[resource.EtcdRestore](d.Items) {
		hosts = append(hosts, item.Step.Host)
	}
	if len(hosts) == 0 {
		return d.Losses()
	}
	return append([]model.DestructiveChange{
		{Code: "restore-discards-writes", Impact: inventory.ImpactDataLoss, Summary: fmt.Sprintf("the restore discards everything that was written after the snapshot (%s)", r.Snapshot), Hint: "`kinstall restore -undo` returns to the data that etcd has now"},
		{Code: "api-outage", Impact: inventory.ImpactAPIOutage, Summary: "the API is unavailable while etcd is restored on " + strings.Join(hosts, ", ")},
	}, d.Losses()...)
}

// etcdRestores returns the restore operation for each etcd member, in inventory order.
//
// The restored cluster gets a new cluster token, and therefore a new cluster ID. This prevents
// members with old data from joining it.
//
// The token is derived from the snapshot, the revision bump and the previous cluster ID. A resumed
// restore takes it from the record, and so recognizes the members that are already restored.
func (r Planner) etcdRestores(v model.View) []resource.EtcdRestore {
	inv, observed := v.Plan.Inventory, v.Observed
	seed := resource.EtcdSnapshot{Snapshot: r.Snapshot, Members: map[string][]string{}, Directory: inv.Etcd.DataDir, Owner: hardening.EtcdUser, Log: layout.LogDirectory(inv)}
	var had []uint64 // each member's current cluster ID, or 0 without data
	for _, h := range inv.With(inventory.RoleEtcd) {
		seed.Members[h.Name] = []string{etcd.PeerURL(*h)}
		facts, _ := observed.Learnt(h.Name)
		data, _ := facts.EtcdData(seed.Log) // ignore the error: checkRestore reports unreachable members
		had = append(had, data.ClusterID)
	}
	now, seen := "", seed.Snapshot.Seen
	if found, err := observed.Cluster.EtcdMembers(); err == nil && found.Revision != 0 {
		now, seen = fmt.Sprintf("revision %d, now", found.Revision), max(seen, found.Revision)
	}
	bumps := 1 + (max(seen-seed.Snapshot.Revision, 0)+etcd.RevisionBump-1)/etcd.RevisionBump
	seed.Bump = bumps * etcd.RevisionBump
	seed.Token = fmt.Sprintf("%s-%s", inv.Cluster.Name, resource.SHA256(fmt.Appendf(nil, "%s %x %d", seed.Snapshot.SHA256, slices.Max(had), bumps))[:16])
	if begun := etcd.UnfinishedRestore(v); begun != nil && begun.SHA256 == seed.Snapshot.SHA256 && slices.Contains(had, begun.ClusterID) {
		seed.Token, seed.Bump = begun.Token, begun.Bump
	}
	var members []resource.EtcdRestore
	for _, h := range inv.With(inventory.RoleEtcd) {
		member := seed
		member.Name = h.Name
		members = append(members, resource.EtcdRestore{EtcdSnapshot: member, Now: now})
	}
	return members
}

// beforeRestore returns the observed state as it will be when the restore starts: etcd is
// stopped, and the cluster's current objects are discarded.
func beforeRestore(observed model.Observed, members []resource.EtcdRestore) model.Observed {
	hosts := maps.Clone(observed.Hosts)
	for _, m := range members {
		if o, ok := hosts[m.Name]; ok && o.Err == nil && !m.Restored(o.Facts) {
			o.Facts = etcd.Stopped(o.Facts)
			hosts[m.Name] = o
		}
	}
	observed.Hosts, observed.Cluster, observed.ClusterErr = hosts, fact.NewSet(fact.Host{}), nil
	return observed
}

// checkRestore returns the reasons to refuse a restore before etcd stops.
func (r Planner) checkRestore(d *apply.Delta, members []resource.EtcdRestore) []model.Problem {
	problems := r.checkBackup(d.Plan)
	for _, m := range members {
		if d.Unreachable[m.Name] != nil {
			problems = append(problems, model.Problem{Code: "restore-unreachable", Host: m.Name, Summary: "can't be reached, and a restore needs every etcd member",
				Hint: "bring the host back. If it is lost permanently, remove it from the inventory or replace it"})
		}
	}
	if d.Upgrade != nil {
		problems = append(problems, model.Problem{Code: "restore-versions", Host: model.Cluster, Summary: "the inventory specifies other versions than the hosts run, and a restore does not change versions",
			Hint: "set the versions that the hosts run, restore, and then upgrade. If an upgrade was interrupted, finish it first:\nkinstall apply " + model.ShellWord(d.Plan.Inventory.Path)})
	}
	return problems
}
