package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// upgradeInOrder enforces the Kubernetes version skew policy. The components of each phase in
// upgradePhases wait for those of the two phases before. Earlier phases are implied.
//
// On a new control-plane node, the kubelet is installed before the API server that it runs. On a
// running one the order is reversed, and the API server's gate does not wait for the kubelet.
func (g *orderGraph) upgradeInOrder() {
	if !g.Upgrading {
		return
	}
	items := g.remaining()
	var previous, beforePrevious []StepID
	for _, p := range upgradePhases {
		if len(p.upgrades) == 0 {
			continue
		}
		steps, earlier := g.planned(p.hosts(g.Plan.Inventory), p.upgrades...), slices.Concat(beforePrevious, previous)
		for _, id := range steps {
			if s := items[id]; s != nil && (p != phaseMasterKubelets || livingMaster(g.Observed, s.Host)) {
				g.wait(id, earlier...)
			}
		}
		previous, beforePrevious = steps, previous
	}
	for _, s := range items {
		if gate, ok := s.Resource.(resource.Gate); ok && gate.Kind == resource.CheckAPIServer && livingMaster(g.Observed, gate.Host) {
			kubelet := NewStepID(gate.Host, unitID(KubeletUnit))
			s.After = slices.DeleteFunc(slices.Clone(s.After), func(id StepID) bool { return id == kubelet })
		}
	}
}

// upgradeProxies upgrades each kube-proxy after its kubelet and all API servers.
func (g *orderGraph) upgradeProxies() {
	if !g.Upgrading {
		return
	}
	servers := g.planned(controlPlaneNodes(g.Plan.Inventory), podID(apiServerPod))
	for _, item := range g.Items {
		if s := item.Step; s.Resource.ID() == unitID(kubeProxyUnit) && g.remains(s) {
			g.wait(s.ID(), NewStepID(s.Host, unitID(KubeletUnit)))
			g.wait(s.ID(), servers...)
		}
	}
}

// prepareUpgrade makes the runtimes wait for etcd, and the API servers for the runtimes and images.
func (g *orderGraph) prepareUpgrade() {
	if !g.Upgrading {
		return
	}
	inv := g.Plan.Inventory
	runtime := runtimeOf(inv)
	runtimes := stepsOf(g.Items, func(item Item) bool {
		id := item.Step.Resource.ID()
		return item.Change.Changes() && !isOrphan(item.Step) && (id == unitID(runtime.unit) || id == unitID(runtime.criUnit))
	})
	images := stepsOf(g.Items, func(item Item) bool {
		_, image := item.Step.Resource.(resource.Image)
		return image && item.Change.Changes()
	})
	g.follow(runtimes, g.planned(inv.With(inventory.RoleEtcd), EtcdUnit))
	g.follow(stepsOf(g.Items, g.isAPIServer), slices.Concat(runtimes, images))
}

// upgradeBalancers updates load balancers before the API servers that they must drain.
func (g *orderGraph) upgradeBalancers() {
	balancer, balanced := balancerOf(g.Plan.Inventory)
	if !g.Upgrading || !balanced || balancer.asks(g.Plan.Inventory) {
		return
	}
	balancers := stepsOf(g.Items, func(item Item) bool {
		return item.Change.Changes() && !isOrphan(item.Step) && item.Step.Resource.ID() == unitID(balancer.unit)
	})
	for _, item := range g.Items {
		switch {
		case !g.isAPIServer(item):
		case !livingMaster(g.Observed, item.Step.Host): // a balancer may be waiting for this new API server
		case item.Change.Action == resource.Verify:
			// An interrupted apply left this server drained. The balancers add it back only
			// after it passes its health check.
			g.follow(balancers, []StepID{item.Step.ID()})
		default:
			g.wait(item.Step.ID(), balancers...)
		}
	}
}

// planned returns the plan's steps for these resources on these hosts. It includes unreachable
// hosts, so that steps which depend on them don't start.
func (g *orderGraph) planned(hosts []*inventory.Host, ids ...resource.ID) []StepID {
	var all []StepID
	for _, h := range hosts {
		for _, id := range ids {
			if g.Plan.has(h.Name, id) {
				all = append(all, NewStepID(h.Name, id))
			}
		}
	}
	return all
}

// remaining returns the units, static pods and gates that are not being removed.
func (g *orderGraph) remaining() map[StepID]*Step {
	steps := map[StepID]*Step{}
	for _, item := range g.Items {
		switch item.Step.Resource.(type) {
		case resource.Unit, resource.StaticPod, resource.Gate:
			if g.remains(item.Step) {
				steps[item.Step.ID()] = item.Step
			}
		}
	}
	return steps
}

// remains reports whether a step's resource and host are both still in the inventory.
func (g *orderGraph) remains(s *Step) bool {
	_, listed := g.Plan.host(s.Host)
	return !isOrphan(s) && (listed || s.Host == Cluster)
}

func (g *orderGraph) isAPIServer(item Item) bool {
	return item.Step.Resource.ID() == podID(apiServerPod) && g.remains(item.Step)
}

func isOrphan(s *Step) bool {
	_, orphan := s.Resource.(resource.Orphan)
	return orphan
}

func controlPlaneNodes(inv *inventory.Inventory) []*inventory.Host {
	return inv.With(inventory.RoleMaster)
}

func otherHosts(inv *inventory.Inventory) []*inventory.Host {
	return slices.DeleteFunc(inv.ContainerHosts(), func(h *inventory.Host) bool { return h.Has(inventory.RoleMaster) })
}
