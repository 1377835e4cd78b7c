package takeover

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Ending plans the rollback or the finalization of a takeover. It does not apply the inventory.
type Ending struct {
	apply.Ordinary
	Rollback bool
}

// Diff returns the delta that rolls back or finalizes a takeover.
func (e Ending) Diff(v model.View) *apply.Delta {
	p, observed := v.Plan, v.Observed
	c, file := Of(p), model.ShellWord(p.Inventory.Path)
	d := &apply.Delta{View: model.View{Plan: p, Observed: observed, Unreachable: v.Unreachable}, Scheme: order.Scheme{PhaseList: Phases, Place: place}}
	for _, h := range p.Inventory.Hosts {
		d.Problems = append(d.Problems, preflight.CheckOwner(p.Inventory, h, observed.Hosts[h.Name])...)
	}
	d.RefuseWrongMachines()
	switch {
	case len(d.Unreachable)+len(d.Problems) > 0:
	case p.Inventory.Cluster.ImportedFrom == "":
		d.Problems = []model.Problem{{Code: "not-imported", Host: model.Cluster, Summary: "the inventory was not imported from kubeadm", Hint: "use the inventory that `kinstall import` wrote; its cluster block has imported_from"}}
	case e.Rollback:
		if obstacles := c.rollbackObstacles(v); len(obstacles) > 0 {
			d.Problems = []model.Problem{{Code: "takeover-no-rollback", Host: model.Cluster, Summary: "a rollback to kubeadm is not possible: " + strings.Join(obstacles, "; "),
				Hint: "kubeadm's saved files describe the cluster as it was imported. If you have only edited the inventory or added workers, undo that first"}}
			break
		}
		d.Items = c.Rollback(observed)
	case len(c.Pending(observed)) > 0:
		d.Problems = []model.Problem{{Code: "takeover-incomplete", Host: model.Cluster, Summary: "the takeover can't be finalized, because it is not complete on " + model.SomeHosts(c.Pending(observed)), Hint: "complete it first:\nkinstall apply " + file}}
	case len(v.Leaving) > 0:
		d.Problems = []model.Problem{{Code: "takeover-host-missing", Host: model.Cluster, Summary: "the takeover can't be finalized, because " + v.Leaving[0].Name + " is missing from the inventory",
			Hint: "use the inventory of the last apply. To remove the host, apply this inventory first"}}
	default:
		d.Items = c.Finalize(observed)
	}
	return d
}

func (c Cluster) rollbackObstacles(v model.View) []string {
	p, observed := v.Plan, v.Observed
	var obstacles []string
	if hosts := c.Unreturnable(observed); len(hosts) > 0 {
		obstacles = append(obstacles, "kubeadm's files are not saved on "+model.SomeHosts(hosts))
	}
	if hosts := c.Expired(observed); len(hosts) > 0 {
		obstacles = append(obstacles, "kubeadm's certificates have expired on "+model.SomeHosts(hosts))
	}
	if changed := c.Changed(observed, c.Imported(observed)); len(changed) > 0 {
		obstacles = append(obstacles, "there was a change of "+model.Enumerate(changed))
	}
	if u := upgrade.Of(p, observed); u != nil {
		obstacles = append(obstacles, "the hosts have another version of "+u.Software[0].Name+" than the inventory")
	}
	for _, l := range v.Leaving {
		obstacles = append(obstacles, l.Name+" is missing from the inventory")
	}
	for _, h := range p.Inventory.Hosts {
		state := observed.Facts(h.Name).Host.State
		if state.Resources[layout.EtcdUnit] != nil && !h.Has(inventory.RoleEtcd) || state.Resources[string(layout.PodID(layout.APIServerPod))] != nil && !h.Has(inventory.RoleMaster) {
			obstacles = append(obstacles, h.Name+" has other roles than in the inventory")
		}
	}
	holders, _ := keys.Holders(p, observed)
	complete := len(c.Pending(observed)) == 0
	for _, name := range keys.Encryptable {
		// After the takeover, a key that the inventory lacks is left from an unfinished key change,
		// and some data may still need it.
		extra := func(k resource.StorageKey) bool {
			return complete && !k.Is(resource.InTheClear()) && !slices.ContainsFunc(p.Keyring.Of(name), k.Is)
		}
		for _, h := range holders {
			if ring := h.Ring.Of(name); !ring[0].Is(p.Keyring.Of(name)[0]) || slices.ContainsFunc(ring, extra) {
				return append(obstacles, "the API servers have other encryption keys than the inventory")
			}
		}
	}
	return obstacles
}

// Destructive returns the destructive changes of a rollback or of finalizing.
func (e Ending) Destructive(d *apply.Delta) []model.DestructiveChange {
	changesServer := func(item model.Item) bool {
		r, _ := item.Step.Resource.(resource.Takeover)
		return r.Service == layout.PodID(layout.APIServerPod)
	}
	switch {
	case !e.Rollback && len(d.Items) > 0:
		return []model.DestructiveChange{
			{Code: "takeover-finalized", Impact: inventory.ImpactDataLoss, Summary: "kubeadm's configuration and the saved copies of its files are deleted, so the cluster can't be returned to kubeadm", Hint: "to keep the rollback possible, finalize later; kinstall can manage the cluster without it"},
			{Code: "kubeadm-commands-stop", Impact: inventory.ImpactCredentials, Summary: "`kubeadm join`, `kubeadm upgrade` and kubeadm's bootstrap tokens stop working"},
		}
	case e.Rollback && len(d.Plan.ControlPlane) < 3 && slices.ContainsFunc(d.Items, changesServer):
		return []model.DestructiveChange{{Code: "api-outage", Impact: inventory.ImpactAPIOutage, Summary: "the API is unavailable while etcd and the API server restart with kubeadm's files"}}
	}
	return nil
}
