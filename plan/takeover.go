package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/takeover"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// This file connects package takeover, which handles clusters that were imported from kubeadm.

// TakeoverEnd is one of the two ways to end a takeover from kubeadm.
type TakeoverEnd string

// The values of TakeoverEnd. Each is also the flag of `kinstall import` that selects it.
const (
	TakeoverRollback TakeoverEnd = "rollback" // kubeadm's files run the cluster again
	TakeoverFinalize TakeoverEnd = "finalize" // kubeadm's files and objects are deleted
)

// EndTakeover returns a plan that only rolls back or finalizes a takeover. It does not apply the
// inventory, and is not recorded in the apply history.
func (p *Plan) EndTakeover(end TakeoverEnd) *Plan {
	other := p.clone()
	other.ends, other.fingerprints = end, nil
	return other
}

func (p *Plan) imported() takeover.Cluster {
	c := takeover.Cluster{Index: p.index(), Keyring: p.keyring}
	if p.pki != nil {
		c.PKI = p.pki.Keys
	}
	return c
}

// Adopt makes the hosts of an imported cluster count as installed and running. Call it when the
// hosts have been observed, before any other use of their facts. It returns the hosts that got a
// state in place of their missing state file. It does nothing unless the inventory is imported.
func (p *Plan) Adopt(observed Observed) []string {
	if p.Dismantles() {
		return nil
	}
	return p.imported().Adopt(observed)
}

// planTakeover completes the changes on imported hosts, and adds the takeover's own step.
func (d *Delta) planTakeover() {
	c := d.Plan.imported()
	if len(c.Imported(d.Observed)) == 0 {
		return
	}
	for _, item := range d.Items {
		takeover.Describe(item, d.Observed.Facts(item.Step.Host))
	}
	if d.takingOver {
		d.Items = append(d.Items, c.Prepare(d.Observed))
	}
}

// checkTakeover adds the problems and warnings of an imported cluster. Its problems replace all
// others, whose hints assume a cluster that kinstall installed.
func (d *Delta) checkTakeover() {
	c, file := d.Plan.imported(), quoted(d.Plan.Inventory.Path)
	hosts := c.Imported(d.Observed)
	switch {
	case len(hosts) == 0:
	case d.Plan.Inventory.Cluster.ImportedFrom == "":
		d.Problems = []Problem{{Host: Cluster, Summary: "cluster.imported_from was removed, but the takeover from kubeadm is not finalized",
			Hint: "set imported_from = \"kubeadm\" again. You can remove it after:\nkinstall import -finalize " + file}}
	case d.takingOver:
		if problems := d.takeoverProblems(c); len(problems) > 0 {
			d.Problems = problems
		}
		d.Risks = append(d.Risks, Problem{Host: Cluster, Summary: "kinstall takes over " + someHosts(c.Pending(d.Observed)) + " from kubeadm, and restarts each component once; pods keep running",
			Hint: "don't run kubeadm on these hosts any more. To return to kubeadm: `kinstall import -rollback " + file + "`"})
	case d.Summary().Changes() > 0:
		if changed := c.Changed(d.Observed, hosts); len(changed) > 0 {
			d.Risks = append(d.Risks, Problem{Host: Cluster, Summary: "a rollback to kubeadm is not possible after a change of " + model.Enumerate(changed),
				Hint: "to delete kubeadm's files and objects: `kinstall import -finalize " + file + "`"})
		}
	}
	for _, l := range d.Leaving {
		if d.Plan.reset != nil && d.Observed.Facts(l.Name).Host.State.Imported != nil {
			d.Problems = append(d.Problems, d.Plan.resetRefusal(l.Name))
		}
	}
}

// takeoverProblems returns the reasons why a pending takeover can't be applied.
func (d *Delta) takeoverProblems(c takeover.Cluster) []Problem {
	p := d.Plan
	conflicts := c.Conflicts(d.Observed)
	add := func(conflict bool, what string) {
		if conflict {
			conflicts = append(conflicts, what)
		}
	}
	add(p.limited, "-limit")
	add(len(d.Skipped()) > 0, "-skip-unreachable")
	add(p.restores != nil, "a restore")
	add(p.rotates != "", "a rotation")
	add(slices.ContainsFunc(d.Leaving, func(l Departure) bool { return !l.Forgotten }), "the removal of hosts")
	if d.Upgrade != nil {
		add(true, "other versions ("+d.Upgrade.Software[0].String()+")")
	}
	for _, h := range p.Inventory.With(inventory.RoleEtcd) {
		facts := d.Observed.Facts(h.Name)
		add(facts.Host.State.RunByKubeadm(EtcdUnit) && !p.limited && lacksLog(p.Inventory, facts), "an etcd.data_dir that has no data on "+h.Name)
	}
	add(len(conflicts) == 0 && len(d.members) > 0, "a change of etcd's members")
	if len(conflicts) > 0 {
		return []Problem{{Host: Cluster, Summary: "the takeover from kubeadm can't be combined with " + model.Enumerate(conflicts),
			Hint: "first apply the inventory as `kinstall import` wrote it, to all hosts. Make other changes afterwards"}}
	}
	if c.Begun(d.Observed) || len(d.Unreachable) > 0 {
		return nil // an interrupted takeover must be able to start the service that it stopped
	}
	members, err := d.Observed.Cluster.EtcdMembers()
	_, noAPI := d.Observed.Cluster.Node(c.Pending(d.Observed)[0])
	if err != nil || !members.Quorum || noAPI != nil {
		return []Problem{{Host: Cluster, Summary: "the takeover from kubeadm needs a working etcd and API",
			Hint: "repair the cluster first; `crictl ps -a` and `journalctl -u kubelet` on a control-plane node show what is down"}}
	}
	return nil
}

// resetRefusal is the problem of a reset on an imported host. The reset would restore kubeadm's
// files, and so start kubeadm's components again.
func (p *Plan) resetRefusal(host string) Problem {
	return Problem{Host: host, Summary: "can't be reset before the takeover from kubeadm is finalized",
		Hint: fmt.Sprintf("run `kinstall import -finalize %[1]s` first. To return the cluster to kubeadm instead: `kinstall import -rollback %[1]s`", quoted(p.Inventory.Path))}
}

// endTakeover returns the delta that rolls back or finalizes a takeover.
func (p *Plan) endTakeover(observed Observed) *Delta {
	c, file := p.imported(), quoted(p.Inventory.Path)
	d := &Delta{Plan: p, Observed: observed, Unreachable: p.unreachable(observed), takingOver: true}
	for _, h := range p.Inventory.Hosts {
		d.Problems = append(d.Problems, preflight.CheckOwner(p.Inventory, h, observed.Hosts[h.Name])...)
	}
	d.refuseWrongMachines()
	switch {
	case len(d.Unreachable)+len(d.Problems) > 0:
	case p.Inventory.Cluster.ImportedFrom == "":
		d.Problems = []Problem{{Host: Cluster, Summary: "the inventory was not imported from kubeadm", Hint: "use the inventory that `kinstall import` wrote; its cluster block has imported_from"}}
	case p.ends == TakeoverRollback:
		if obstacles := p.rollbackObstacles(c, observed); len(obstacles) > 0 {
			d.Problems = []Problem{{Host: Cluster, Summary: "a rollback to kubeadm is not possible: " + strings.Join(obstacles, "; "),
				Hint: "kubeadm's saved files describe the cluster as it was imported. If you have only edited the inventory or added workers, undo that first"}}
			break
		}
		d.Items = c.Rollback(observed)
	case len(c.Pending(observed)) > 0:
		d.Problems = []Problem{{Host: Cluster, Summary: "the takeover can't be finalized, because it is not complete on " + someHosts(c.Pending(observed)), Hint: "complete it first:\nkinstall apply " + file}}
	case len(p.Departures(observed)) > 0:
		d.Problems = []Problem{{Host: Cluster, Summary: "the takeover can't be finalized, because " + p.Departures(observed)[0].Name + " is missing from the inventory",
			Hint: "use the inventory of the last apply. To remove the host, apply this inventory first"}}
	default:
		d.Items = c.Finalize(observed)
	}
	return d
}

func (p *Plan) rollbackObstacles(c takeover.Cluster, observed Observed) []string {
	var obstacles []string
	if hosts := c.Unreturnable(observed); len(hosts) > 0 {
		obstacles = append(obstacles, "kubeadm's files are not saved on "+someHosts(hosts))
	}
	if hosts := c.Expired(observed); len(hosts) > 0 {
		obstacles = append(obstacles, "kubeadm's certificates have expired on "+someHosts(hosts))
	}
	if changed := c.Changed(observed, c.Imported(observed)); len(changed) > 0 {
		obstacles = append(obstacles, "there was a change of "+model.Enumerate(changed))
	}
	if u := p.upgrade(observed); u != nil {
		obstacles = append(obstacles, "the hosts have another version of "+u.Software[0].Name+" than the inventory")
	}
	for _, l := range p.Departures(observed) {
		obstacles = append(obstacles, l.Name+" is missing from the inventory")
	}
	for _, h := range p.Inventory.Hosts {
		state := observed.Facts(h.Name).Host.State
		if state.Resources[EtcdUnit] != nil && !h.Has(inventory.RoleEtcd) || state.Resources[string(layout.PodID(layout.APIServerPod))] != nil && !h.Has(inventory.RoleMaster) {
			obstacles = append(obstacles, h.Name+" has other roles than in the inventory")
		}
	}
	holders, _ := p.keyholders(observed)
	complete := len(c.Pending(observed)) == 0
	for _, name := range encryptableResources {
		// After the takeover, a key that the inventory lacks is left from an unfinished key change,
		// and some data may still need it.
		extra := func(k resource.StorageKey) bool {
			return complete && !k.Is(resource.InTheClear()) && !slices.ContainsFunc(p.keyring.Of(name), k.Is)
		}
		for _, h := range holders {
			if ring := h.Ring.Of(name); !ring[0].Is(p.keyring.Of(name)[0]) || slices.ContainsFunc(ring, extra) {
				return append(obstacles, "the API servers have other encryption keys than the inventory")
			}
		}
	}
	return obstacles
}

// takeoverEffects returns the destructive changes of a rollback or of finalizing.
func (d *Delta) takeoverEffects() []DestructiveChange {
	changesServer := func(item Item) bool {
		r, _ := item.Step.Resource.(resource.Takeover)
		return r.Service == layout.PodID(layout.APIServerPod)
	}
	switch {
	case d.Plan.ends == TakeoverFinalize && len(d.Items) > 0:
		return []DestructiveChange{
			{ImpactDataLoss, "kubeadm's configuration and the saved copies of its files are deleted, so the cluster can't be returned to kubeadm", "to keep the rollback possible, finalize later; kinstall can manage the cluster without it"},
			{ImpactCredentials, "`kubeadm join`, `kubeadm upgrade` and kubeadm's bootstrap tokens stop working", ""},
		}
	case d.Plan.ends == TakeoverRollback && len(d.Plan.index().ControlPlane) < 3 && slices.ContainsFunc(d.Items, changesServer):
		return []DestructiveChange{{ImpactAPIOutage, "the API is unavailable while etcd and the API server restart with kubeadm's files", ""}}
	}
	return nil
}
