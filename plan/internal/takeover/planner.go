package takeover

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Planner adapts another planner to a cluster that may be imported. While kubeadm still runs a
// service, it plans the takeover instead.
type Planner struct {
	apply.Planner
	// Command describes a command that a takeover can't be combined with, such as "a restore".
	Command string
}

// Diff adds the problems and warnings of an imported cluster. Its problems replace all others, whose
// hints assume a cluster that kinstall installed.
func (t Planner) Diff(v model.View) *apply.Delta {
	c, file, planner := Of(v.Plan), model.ShellWord(v.Plan.Inventory.Path), t.Planner
	hosts, pending := c.Imported(v.Observed), c.Pending(v.Observed)
	if len(hosts) == 0 {
		return planner.Diff(v)
	}
	if len(pending) > 0 {
		planner = c.takingOver(v.Observed)
	}
	d := planner.Diff(v)
	for _, item := range d.Items {
		describe(item, v.Observed.Facts(item.Step.Host))
	}
	for _, later := range d.Later {
		describe(later.Item, v.Observed.Facts(later.Item.Step.Host))
	}
	switch {
	case v.Plan.Inventory.Cluster.ImportedFrom == "":
		d.Problems = []model.Problem{{Code: "takeover-not-finalized", Host: model.Cluster, Summary: "cluster.imported_from was removed, but the takeover from kubeadm is not finalized",
			Hint: "set imported_from = \"kubeadm\" again. You can remove it after:\nkinstall import -finalize " + file}}
	case len(pending) > 0:
		if problems := t.problems(c, d); len(problems) > 0 {
			d.Problems = problems
		}
		d.Risks = append(d.Risks, model.Problem{Code: "takeover", Host: model.Cluster, Summary: "kinstall takes over " + model.SomeHosts(pending) + " from kubeadm, and restarts each component once; pods keep running",
			Hint: "don't run kubeadm on these hosts any more. To return to kubeadm: `kinstall import -rollback " + file + "`"})
	case d.Summary().Changes() > 0:
		if changed := c.Changed(v.Observed, hosts); len(changed) > 0 {
			d.Risks = append(d.Risks, model.Problem{Code: "takeover-loses-rollback", Host: model.Cluster, Summary: "a rollback to kubeadm is not possible after a change of " + model.Enumerate(changed),
				Hint: "to delete kubeadm's files and objects: `kinstall import -finalize " + file + "`"})
		}
	}
	return d
}

// Afterwards refuses the command of another planner until the takeover is complete.
type Afterwards struct {
	apply.Planner
	Command string // such as "a rolling reboot"
}

// Diff returns only a problem while kubeadm still runs a service.
func (a Afterwards) Diff(v model.View) *apply.Delta {
	if len(Of(v.Plan).Pending(v.Observed)) == 0 {
		return a.Planner.Diff(v)
	}
	d := &apply.Delta{View: model.View{Plan: v.Plan, Observed: v.Observed, Unreachable: v.Unreachable}}
	d.Problems = []model.Problem{{Code: "takeover-incomplete", Host: model.Cluster, Summary: a.Command + " is not possible before the takeover from kubeadm is complete", Hint: "run `kinstall apply` first"}}
	return d
}

// CheckReset refuses a host that still has kubeadm's saved files. A reset would restore them, and so
// start kubeadm's components again.
func CheckReset(v model.View, host string) []model.Problem {
	if !isImported(v.Observed.Facts(host)) {
		return nil
	}
	return []model.Problem{{Code: "takeover-not-finalized", Host: host, Summary: "can't be reset before the takeover from kubeadm is finalized",
		Hint: fmt.Sprintf("run `kinstall import -finalize %[1]s` first. To return the cluster to kubeadm instead: `kinstall import -rollback %[1]s`", model.ShellWord(v.Plan.Inventory.Path))}}
}

// takingOver returns the planner of the takeover. It updates the services in another order than an
// apply, so no service may claim a shared CA file. It needs etcd's tools for the first snapshot.
func (c Cluster) takingOver(observed model.Observed) apply.Ordinary {
	tools := resource.Artifact{Name: layout.ReleaseEtcd}.ID()
	o := apply.Ordinary{Scheme: scheme(c.Prepare(observed), c.etcdFirst(observed)), Snapshot: &apply.Snapshot{Label: "takeover", Before: "the takeover", Foreign: true,
		Needs: []resource.ID{tools, resource.AuthorityFile{Path: layout.EtcdCAFile}.ID()}}}
	for _, s := range c.Steps {
		if id := s.Resource.ID(); id.Kind() == resource.KindAuthorityFile || id == tools {
			o.Shared = append(o.Shared, s.ID())
		}
	}
	return o
}

// problems returns the reasons why a pending takeover can't be applied.
func (t Planner) problems(c Cluster, d *apply.Delta) []model.Problem {
	p := d.Plan
	conflicts := c.Conflicts(d.Observed)
	add := func(conflict bool, what string) {
		if conflict {
			conflicts = append(conflicts, what)
		}
	}
	add(p.Limited, "-limit")
	add(len(d.Skipped()) > 0, "-skip-unreachable")
	add(t.Command != "", t.Command)
	add(slices.ContainsFunc(d.Leaving, func(l model.Departure) bool { return !l.Forgotten }), "the removal of hosts")
	if d.Upgrade != nil {
		add(true, "other versions ("+d.Upgrade.Software[0].String()+")")
	}
	for _, h := range p.Inventory.With(inventory.RoleEtcd) {
		facts := d.Observed.Facts(h.Name)
		add(facts.Host.State.RunByKubeadm(layout.EtcdUnit) && !p.Limited && etcd.LacksLog(p.Inventory, facts), "an etcd.data_dir that has no data on "+h.Name)
	}
	add(len(conflicts) == 0 && len(d.Members) > 0, "a change of etcd's members")
	if len(conflicts) > 0 {
		return []model.Problem{{Code: "takeover-conflict", Host: model.Cluster, Summary: "the takeover from kubeadm can't be combined with " + model.Enumerate(conflicts),
			Hint: "first apply the inventory as `kinstall import` wrote it, to all hosts. Make other changes afterwards"}}
	}
	if c.Begun(d.Observed) || len(d.Unreachable) > 0 {
		return nil // an interrupted takeover must be able to start the service that it stopped
	}
	members, err := d.Observed.Cluster.EtcdMembers()
	_, noAPI := d.Observed.Cluster.Node(c.Pending(d.Observed)[0])
	if err != nil || !members.Quorum || noAPI != nil {
		return []model.Problem{{Code: "takeover-needs-api", Host: model.Cluster, Summary: "the takeover from kubeadm needs a working etcd and API",
			Hint: "repair the cluster first; `crictl ps -a` and `journalctl -u kubelet` on a control-plane node show what is down"}}
	}
	return nil
}
