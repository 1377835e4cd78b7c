package order

import (
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// virtualIPFirst orders the introduction of a virtual IP in a running cluster. Hosts keep using
// their current API endpoint until the virtual IP is up and every API server's certificate includes
// it.
func (g *Graph) virtualIPFirst() {
	if !g.AddsVirtualIP() {
		return
	}
	gate := model.NewStepID(model.Cluster, resource.Gate{Check: resource.Check{Kind: resource.CheckVirtualAddress}}.ID())
	certificate := resource.Certificate{Path: layout.APIServerCertificate}.ID()
	before := model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Step.ID() == gate || item.Step.Resource.ID() == certificate && item.Change.Changes()
	})
	if !slices.Contains(before, gate) {
		return // the virtual IP has no health check, because its hosts are unreachable
	}
	g.Follow(model.StepsOf(g.Items, func(item model.Item) bool {
		return item.Change.Changes() && item.Change.Action != resource.Create && LeadsToEndpoint(item.Step)
	}), before)
}

// AddsVirtualIP reports whether a running cluster gets a virtual IP that no host holds yet.
func (g *Graph) AddsVirtualIP() bool {
	vip := g.Plan.Inventory.VirtualAddress()
	return vip.IsValid() && model.ClusterRuns(g.Plan.Inventory, g.Observed) && !slices.ContainsFunc(g.Plan.Inventory.LoadBalancer.Hosts, func(name string) bool {
		return slices.Contains(g.Observed.Facts(name).Host.Addresses, vip.String())
	})
}

// LeadsToEndpoint reports whether a step can change how a client connects to the cluster's
// endpoint.
func LeadsToEndpoint(s *model.Step) bool {
	_, names := s.Resource.(resource.Block)
	return names || s.Rollout != nil && slices.Contains([]string{model.GroupControllers, model.GroupControlPlaneKubelets, model.GroupWorkerKubelets, model.GroupProxies}, s.Rollout.Group)
}

// virtualIPMovesOnce orders keepalived changes so that the virtual IP moves at most once.
//
// New keepalived hosts start before old hosts are removed. The old hosts stop while the remaining
// hosts still accept their VRRP advertisements, so that they can hand over the address. If they
// stopped later, their advertisements would be ignored and two hosts would hold the address. The
// host that currently holds the address is changed last.
func (g *Graph) virtualIPMovesOnce() {
	vip := g.Plan.Inventory.VirtualAddress()
	if !vip.IsValid() {
		return
	}
	var coming, leaving, staying, holding []model.StepID
	for _, item := range g.Items {
		if item.Step.Resource.ID() != layout.UnitID(layout.KeepalivedUnit) || !item.Change.Changes() {
			continue
		}
		id := item.Step.ID()
		_, leaves := item.Step.Resource.(resource.Orphan)
		switch has := slices.Contains(g.Observed.Facts(item.Step.Host).Host.Addresses, vip.String()); {
		case leaves:
			leaving = append(leaving, id)
		case has: // the host has the virtual IP, possibly left behind by a killed keepalived
			holding = append(holding, id)
		case item.Change.Action == resource.Create:
			coming = append(coming, id)
		default:
			staying = append(staying, id)
		}
	}
	g.Follow(leaving, coming)
	g.Follow(staying, leaving)
	g.Follow(holding, slices.Concat(leaving, coming, staying))
}
