package takeover

import (
	"path"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/order"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Rule is the ordering rule of a takeover.
var Rule = order.Rule{Name: "takeover", Reason: "a takeover from kubeadm completes each phase before it starts the next", Apply: phasesInSequence}

// scheme returns the order of a takeover, which also adds the given step.
func scheme(prepare model.Item, etcdFirst bool) order.Scheme {
	rules := slices.DeleteFunc(order.Rules(), func(r order.Rule) bool { return r.Name == order.DrainedServerRule })
	first := order.Rule{Name: Rule.Name, Reason: Rule.Reason, Apply: func(g *order.Graph) { g.Items = append(g.Items, prepare) }}
	phases := slices.Clone(Phases)
	if i := slices.Index(phases, order.PhaseServers); etcdFirst {
		slices.Reverse(phases[i : i+2])
	}
	return order.Scheme{Rules: slices.Concat([]order.Rule{first}, rules, []order.Rule{Rule}), PhaseList: phases, Place: place}
}

// severalMembersQuery prints a line if kubeadm's API server, or its saved manifest, lists several members.
var severalMembersQuery = fact.Query{Kind: fact.KindCondition, Name: "several-members",
	Script: "grep -ls -e '--etcd-servers=.*,' " + serverID.Name() + " " + path.Dir(fact.OriginalsPath) + "/files" + serverID.Name()}

// etcdFirst reports whether etcd is taken over before the API servers, and returned after them. An
// API server reaches its etcd proxy at 127.0.0.1, which the certificates of an external etcd may lack.
// This order is safe if each of kubeadm's API servers uses several members.
func (c Cluster) etcdFirst(observed model.Observed) bool {
	return !slices.ContainsFunc(c.ControlPlane, func(h *inventory.Host) bool {
		several, _ := observed.Facts(h.Name).Condition(severalMembersQuery.Name)
		return len(several) == 0 || !component.OnEtcdProxy(c.Inventory, *h)
	})
}

// Phases lists the phases of a takeover from kubeadm. The order differs from that of an
// installation in three ways:
//   - Kubelets come before API servers, because kinstall's API servers verify the kubelets'
//     certificates, and kubeadm's are self-signed.
//   - API servers come before etcd, because kubeadm's API servers use only the member on their own
//     host, and would fail while it restarts. Cluster.etcdFirst has the exception.
//   - The API servers' serving certificates come first, because a node-local load balancer needs
//     its address in them.
var Phases = []*order.Phase{
	order.PhaseCAs, order.PhaseDrain, order.PhasePreparation, order.PhaseAccess, phaseServingCertificates, order.PhaseBalancers,
	order.PhaseRuntimes, order.PhaseNetwork, phaseKubelets, order.PhaseServers, order.PhaseEtcd, order.PhaseControllers, phaseProxies,
	order.PhaseObjects, order.PhaseAddons, order.PhaseSteps, phaseRollback, order.PhaseCleanup, order.PhaseDepartures,
}

var (
	phaseServingCertificates = &order.Phase{Title: "API server certificates", Check: "each API server presents its new certificate"}
	phaseKubelets            = &order.Phase{
		Title: "kubelets", Name: "workers", Check: "their nodes are Ready",
		Groups: []string{model.GroupControlPlaneKubelets, model.GroupWorkerKubelets},
		Kinds:  []resource.Kind{resource.KindJoined, resource.KindServingCertificate},
	}
	phaseProxies = &order.Phase{
		Title: "kube-proxies", Name: "workers", Check: "all nodes are Ready",
		Groups: []string{model.GroupProxies}, Gates: order.PhaseWorkers.Gates, Kinds: []resource.Kind{resource.KindNode},
	}
	phaseRollback = &order.Phase{Title: "rollback to kubeadm", Check: "each service passes its health check"}
)

// place returns the phase of a step that has a special place in a takeover, or nil.
func place(_ *order.Graph, s *model.Step) *order.Phase {
	switch r := s.Resource.(type) {
	case resource.Certificate:
		switch r.Path {
		case layout.APIServerCertificate:
			return phaseServingCertificates
		case layout.APIServerNodeCert: // a running API server reloads it, and its name needs the new access rules
			return order.PhaseServers
		}
	case resource.RotatedCertificate:
		if r.Join != nil {
			return phaseKubelets
		}
	case resource.Unit:
		if r.Name == layout.KubeletUnit {
			return phaseKubelets
		}
	case resource.Takeover:
		switch r.Action {
		case resource.TakeoverPrepare:
			return order.PhaseAccess
		case resource.TakeoverReturn:
			return phaseRollback
		}
		return order.PhaseCleanup
	}
	return nil
}

// phasesInSequence runs the phases of a takeover strictly one after another. Every service is already
// running, so it removes the dependencies on later phases, which only an installation needs.
//
// A service that is down waits for no earlier phase. An interrupted takeover may have stopped it,
// and the earlier phases may need it.
func phasesInSequence(g *order.Graph) {
	g.Commit()
	rank := make(map[model.StepID]int, len(g.Items))
	stages := make([][]model.Item, 2*len(Phases))
	for _, item := range g.Items {
		p := g.PhaseOf(item.Step)
		i := slices.Index(g.Phases(), p)
		rank[item.Step.ID()] = i
		if item.Change.Action == resource.NoOp || i < slices.Index(Phases, order.PhaseAccess) || isServiceFile(item) {
			continue
		}
		stage := 2 * i
		if inSecondHalf(g, item.Step, p) {
			stage++
		}
		stages[stage] = append(stages[stage], item)
	}
	for _, item := range g.Items {
		own := rank[item.Step.ID()]
		item.Step.After = slices.DeleteFunc(slices.Clone(item.Step.After), func(id model.StepID) bool { return rank[id] > own })
	}
	var earlier []model.StepID
	for _, stage := range stages {
		var waiting, down []model.StepID
		for _, item := range stage {
			if isDown(g, item.Step) {
				down = append(down, item.Step.ID())
			} else {
				waiting = append(waiting, item.Step.ID())
			}
		}
		g.Follow(waiting, earlier)
		if len(waiting) > 0 {
			earlier = nil // later stages wait for these steps indirectly
		}
		earlier = slices.Concat(earlier, waiting, down)
	}
}

// inSecondHalf reports whether a step waits for the other steps of its phase: workers follow the
// control-plane nodes, and objects change only after they were saved.
func inSecondHalf(g *order.Graph, s *model.Step, p *order.Phase) bool {
	if p == order.PhaseAccess {
		return s.Resource.ID().Kind() != resource.KindTakeover
	}
	h, _ := g.Plan.Host(s.Host)
	return (p == order.PhaseRuntimes || p == phaseKubelets) && !h.Has(inventory.RoleMaster)
}

// isServiceFile reports whether a step may be written during the rolling update of a service.
func isServiceFile(item model.Item) bool {
	switch item.Step.Resource.(type) {
	case resource.File, resource.Artifact, resource.Directory:
		return true
	}
	return false
}

// isDown reports whether a step starts a service that has run before and is not running now, or
// writes a certificate for an API server that is not running.
func isDown(g *order.Graph, s *model.Step) bool {
	facts := g.Observed.Facts(s.Host)
	_, certificate := s.Resource.(resource.Certificate)
	_, recorded := facts.Host.State.Record(string(s.Resource.ID()))
	return (certificate || recorded && s.Rollout != nil) && !model.IsRunning(s.Resource, facts)
}
