package apply

import (
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/addon"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Orphans are the deletions of resources that a state file lists and that the plan no longer has.
type Orphans struct {
	Network []model.Item // resources that carry pod traffic
	Other   []model.Item
}

// Prune is the stage that finds the resources to delete. The deletions of add-ons go to the judge's
// items, and the others are returned.
func Prune(v model.View, addons *addon.Judge) Orphans {
	network, other := findOrphans(v, addons.Expanded)
	return Orphans{network, addons.Prune(other)}
}

// PruneExceptAddons is like Prune, but leaves all that an add-on had to the next apply.
func PruneExceptAddons(v model.View, addons *addon.Judge) Orphans {
	network, other := findOrphans(v, addons.Expanded)
	return Orphans{network, addons.Prune(slices.DeleteFunc(other, func(item model.Item) bool { return item.Step.Resource.(resource.Orphan).OfAddon() }))}
}

// findOrphans returns the fields of Orphans. The resources in "expanded", such as the objects of
// Helm releases, are not orphans, although the compiled plan has no steps for them.
func findOrphans(v model.View, expanded map[resource.ID]bool) (network, other []model.Item) {
	p, observed, shared := v.Plan, v.Observed, v.Plan.ClusterState(v.Observed)
	wanted := map[resource.ID]bool{} // reused for each host
	collect := func(host string, state fact.State, counts func(resource.ID) bool) {
		clear(wanted)
		var routes resource.StaticRoutes
		for _, s := range p.ByHost[host] {
			wanted[s.Resource.ID()] = true
			if r, ok := s.Resource.(resource.StaticRoutes); ok {
				routes = r
			}
		}
		for _, item := range model.Orphans(host, state, func(id resource.ID) bool { return !wanted[id] && counts(id) }) {
			if was := item.Step.Resource.ID(); was.Kind() == resource.KindRoute && routes.Table != nil && routes.Leads(was.Name()) {
				// Earlier versions of kinstall listed each route separately in the state file. The
				// resource StaticRoutes now covers this route. Keep the route on the host, and
				// remove only its old entry from the state file.
				item.Change = &resource.Change{Action: resource.NoOp}
				other = append(other, item)
			} else if model.CarriesPods(item.Step.Resource.ID()) {
				network = append(network, item)
			} else {
				other = append(other, item)
			}
		}
	}
	for _, host := range p.Hosts() {
		if v.Unreachable[host] != nil {
			continue
		}
		collect(host, observed.Hosts[host].Facts.Host.State, func(id resource.ID) bool {
			return !model.RecordedOnControlPlane(id) && (!p.Limited || !madeByDaemonSet(id, shared)) // with -limit, a DaemonSet is not deleted, so the resources that it created must stay too
		})
	}
	if !p.Limited { // excluded hosts may still use cluster-wide resources
		// Skip Node objects. The ordering rule "remove-hosts" deletes a Node object when it removes
		// the node's host.
		collect(model.Cluster, shared, func(id resource.ID) bool {
			return model.IsClusterWide(id) && id.Kind() != resource.KindNode && !expanded[id]
		})
	}
	return network, other
}

// madeByDaemonSet reports whether a resource on a host was created by one of the DaemonSets that
// kinstall deploys. The parameter "shared" is the cluster-wide state that the control-plane nodes
// store.
func madeByDaemonSet(id resource.ID, shared fact.State) bool {
	_, flannel := shared.Record(string(layout.FlannelDaemonSet))
	return id.Kind() == resource.KindPolicyRules || flannel && model.CarriesPods(id) && model.Describe(id).Remade
}
