package plan

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function `follows` returns the observed state of hosts that were installed with the plan
// `old`. Only their state files are realistic. Nearly all other facts are those of a fresh machine.
// Diffing the plan `next` against this state therefore finds the resources to delete, but treats
// every step as a change.
func follows(old, next *Plan) Observed {
	observed := Observed{Hosts: map[string]Observation{}, Cluster: fact.NewSet(fact.Host{})}
	for _, h := range next.Inventory.Hosts {
		o := bare(next, h)
		state := fact.State{Cluster: next.Inventory.Cluster.Name, Resources: map[string]*fact.Record{}}
		for _, s := range old.Steps {
			if s.Host == h.Name || s.Host == Cluster && slices.ContainsFunc(ControlPlane(old.Inventory), func(k *inventory.Host) bool { return k.Name == h.Name }) && model.IsClusterWide(s.Resource.ID()) {
				state.Resources[string(s.Resource.ID())] = &fact.Record{Digest: "x"}
			}
		}
		o.Facts.Host.State = state
		o.Facts.Host.Links = map[string]fact.Link{"cni0": {MTU: old.Inventory.Network.PodMTU()}}
		o.Facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.MemberDirectory(old.Inventory)}, fact.File{Exists: h.Has(inventory.RoleEtcd), Type: "directory"})
		observed.Hosts[h.Name] = o
	}
	return observed
}

func withNetwork(t *testing.T, network inventory.Network) *Plan {
	inv := load(t, "lab")
	inv.Network = network
	return compile(t, inv)
}

// The golden files record the order and dependencies of a switch between two networks. The test
// then checks the general ordering rules.
func TestNetworkSwitchOrder(t *testing.T) {
	all := networks()
	all["routes"] = inventory.Network{Kind: inventory.NetworkRoutes}
	for _, tt := range []struct{ from, to string }{
		{"routes", "flannel-etcd"},
		{"flannel-etcd", "routes"},
		{"flannel-kubernetes", "bird-ospf"},
		{"bird-bgp", "flannel-kubernetes"},
		{"flannel-etcd", "flannel-kubernetes"},
		{"bird-ospf", "flannel-kubernetes"},
		{"routes", "openvswitch"},
		{"openvswitch", "bird-ospf"},
	} {
		t.Run(tt.from+" to "+tt.to, func(t *testing.T) {
			old, next := withNetwork(t, all[tt.from]), withNetwork(t, all[tt.to])
			delta := next.Diff(follows(old, next))
			keepsPhases(t, delta, delta.Graph())
			steps := map[StepID]Step{}
			var order []Step
			for _, item := range delta.Items {
				steps[item.Step.ID()] = *item.Step
				order = append(order, *item.Step)
			}
			order = component.TopologicalSort(order) // panics on a cycle
			if len(order) != len(delta.Items) {
				t.Fatalf("%d of %d steps can be ordered", len(order), len(delta.Items))
			}
			part := map[StepID]bool{}
			var arrivals, departures []StepID
			var b strings.Builder
			for _, s := range order {
				gate, isGate := s.Resource.(resource.Gate)
				_, leaves := s.Resource.(resource.Orphan)
				var sign string
				switch {
				case isGate && ofHandOver(gate):
					sign = "◷"
				case leaves && model.CarriesPods(s.Resource.ID()):
					sign = "-"
					departures = append(departures, s.ID())
				case s.Successor || s.Resource.ID().Kind() == resource.KindInterimRoutes:
					sign = "+"
					arrivals = append(arrivals, s.ID())
				case s.Resource.ID().Kind() == "podmtu":
					sign = "~"
				default:
					continue
				}
				part[s.ID()] = true
				fmt.Fprintf(&b, "%s %s\n", sign, s.ID())
				for _, id := range s.After {
					if part[id] {
						fmt.Fprintf(&b, "    after %s\n", id)
					}
				}
			}
			golden(t, filepath.Join("testdata", "handover", tt.from+" to "+tt.to+".txt"), []byte(b.String()))

			waits := func(id, on StepID) bool { return waitsFor(steps, id, on, map[StepID]bool{}) }
			for _, gone := range departures {
				for _, came := range arrivals {
					if !waits(gone, came) {
						t.Errorf("%s goes before %s has come", gone, came)
					}
				}
			}
			// Hosts change one at a time, with a health check in between.
			hosts := next.Hosts()
			for _, ids := range [][]StepID{arrivals, departures} {
				for _, a := range ids {
					for _, b := range ids {
						i, j := indexOf(hosts, steps[a].Host), indexOf(hosts, steps[b].Host)
						if i >= 0 && j == i+1 && !waits(b, a) && !model.Describe(steps[a].Resource.ID()).Outlasts {
							t.Errorf("%s does not wait for %s", b, a)
						}
					}
				}
			}
		})
	}
}

func ofHandOver(gate resource.Gate) bool {
	return gate.Kind == resource.CheckReachable || gate.Kind == resource.CheckLearnt || gate.Kind == resource.CheckStillReachable
}

func indexOf(names []string, name string) int {
	for i, n := range names {
		if n == name {
			return i
		}
	}
	return -1
}

// waitsFor reports whether a step depends on another, directly or indirectly.
func waitsFor(steps map[StepID]Step, id, on StepID, seen map[StepID]bool) bool {
	if id == on {
		return true
	}
	if seen[id] {
		return false
	}
	seen[id] = true
	for _, before := range steps[id].After {
		if waitsFor(steps, before, on, seen) {
			return true
		}
	}
	return false
}

// A switch between pod networks normally changes one host at a time, with a health check in
// between. These cases need no such health checks: a host is removed from an unchanged network, the
// machines are fresh, or the new network is external.
func TestChangesWithoutNetworkHandover(t *testing.T) {
	routes := withNetwork(t, inventory.Network{Kind: inventory.NetworkRoutes})
	lessRoutes := func() Observed {
		observed := follows(routes, routes)
		for _, o := range observed.Hosts {
			o.Facts.Host.State.Resources["route:10.244.99.0/24"] = &fact.Record{Digest: "10.88.0.99"}
			o.Facts.Put(fact.Key{Kind: fact.KindRoutes, Name: fact.RoutesOfMetric(resource.RouteMetric)}, fact.Routes{Routes: []fact.HostRoute{
				{Destination: "10.244.98.0/24", Route: fact.Route{Exists: true, Via: "10.88.0.98"}},
			}})
		}
		return observed
	}
	external := withNetwork(t, inventory.Network{Kind: inventory.NetworkExternal})
	for name, delta := range map[string]*Delta{
		"a host leaves": routes.Diff(lessRoutes()),
		"bare machines": routes.Diff(follows(&Plan{Inventory: routes.Inventory}, routes)),
		"external":      external.Diff(follows(routes, external)),
	} {
		for _, item := range delta.Items {
			if gate, ok := item.Step.Resource.(resource.Gate); ok && ofHandOver(gate) {
				t.Errorf("%s: %s", name, item.Step.ID())
			}
		}
	}
}

// Restarting a network daemon briefly disconnects its host, so hosts restart it one at a time.
// Reloading or enabling the daemon does not disconnect the host.
func TestNetworkDaemonsRestartOneHostAtATime(t *testing.T) {
	p := withNetwork(t, networks()["flannel-etcd"])
	for action, gates := range map[resource.Action]int{resource.Restart: 6, resource.Reload: 0, resource.Update: 0} {
		delta := &Delta{Plan: p}
		for i := range p.Steps {
			change := resource.Change{Action: resource.NoOp}
			if p.Steps[i].Successor {
				change.Action = action
			}
			delta.Items = append(delta.Items, Item{Step: &p.Steps[i], Change: &change})
		}
		addedBy(delta, "switch-network")
		if found := delta.Items[len(p.Steps):]; len(found) != gates {
			t.Errorf("%s: %d gates, want %d", action, len(found), gates)
		}
	}
}

// A network switch is refused if it would cut off an unreachable host.
func TestNetworkSwitchWithUnreachableHost(t *testing.T) {
	all := networks()
	old, next := withNetwork(t, inventory.Network{Kind: inventory.NetworkRoutes}), withNetwork(t, all["bird-ospf"])
	observed := follows(old, next)
	observed.Hosts["huashan"] = Observation{Err: errors.New("no answer")}
	delta := next.Diff(observed)
	if len(delta.Problems) != 1 || delta.Problems[0].Host != "huashan" || !strings.Contains(delta.Problems[0].Summary, "would lose their connection") {
		t.Errorf("problems: %v", delta.Problems)
	}
	limited := next.Limit([]string{"shaolin", "wudang"}).Diff(observed)
	if len(limited.Problems) != 0 {
		t.Errorf("problems with -limit: %v", limited.Problems)
	}
}

// Restarting flannel with the same network does not cut off an unreachable host.
func TestFlannelRestartWithUnreachableHost(t *testing.T) {
	first := draft{masters: 1, workers: 2, runtime: "containerd", network: "\"flannel\" {\n  store = \"kubernetes\"\n}", balancers: 1}
	w := living(t, loadDraft(t, first))
	w.powerCut("worker-1")
	for _, c := range []struct {
		name     string
		change   func(*draft)
		problems int
	}{
		{"the API at another address", func(d *draft) { d.balancers = 0 }, 0},
		{"another backend", func(d *draft) { d.network = "\"flannel\" {\n  store = \"kubernetes\"\n  backend = \"host-gw\"\n}" }, 1},
	} {
		second := first
		c.change(&second)
		p := compileWith(t, loadDraft(t, second), modelCA())
		delta := p.Diff(w.observe(p))
		if len(delta.Problems) != c.problems {
			t.Errorf("%s: problems: %v", c.name, delta.Problems)
		}
		if !slices.ContainsFunc(delta.Items, func(item Item) bool {
			return item.Step.Resource.ID() == layout.FlannelDaemonSet && item.Change.Changes()
		}) {
			t.Errorf("%s: flannel is not restarted", c.name)
		}
	}
}

// A plan with -limit does not delete cluster-wide resources, because the other hosts may need them.
// If flannel runs as a DaemonSet, its network interface also stays, because flannel would recreate
// it. If flannel runs as a systemd unit, the interface is deleted together with the unit.
func TestLimitKeepsClusterWideResources(t *testing.T) {
	for store, links := range map[string]int{inventory.StoreKubernetes: 0, inventory.StoreEtcd: 2} {
		flannel := networks()["flannel-etcd"]
		flannel.Store = store
		old, next := withNetwork(t, flannel), withNetwork(t, networks()["bird-ospf"])
		delta := next.Limit([]string{"shaolin", "huashan"}).Diff(follows(old, next))
		gone := 0
		for _, item := range delta.Items {
			if item.Change.Action != resource.Delete {
				continue
			}
			if item.Step.Host == Cluster {
				t.Errorf("%s: %s is deleted", store, item.Step.ID())
			}
			if item.Step.Resource.ID() == (resource.Link{Name: layout.FlannelLink}).ID() {
				gone++
			}
		}
		if gone != links {
			t.Errorf("%s: %d hosts lose %s, want %d", store, gone, layout.FlannelLink, links)
		}
	}
}

// Earlier versions of kinstall listed each route separately in the state file. On such a host, the
// routes that are still needed stay, and only their separate entries in the state file are dropped.
// The routes to removed hosts are deleted.
func TestRouteRecordsOfEarlierVersion(t *testing.T) {
	p := withNetwork(t, inventory.Network{Kind: inventory.NetworkRoutes})
	observed := follows(p, p)
	var kept []string
	for name, o := range observed.Hosts {
		state := o.Facts.Host.State.Resources
		delete(state, "staticroutes:pods")
		var found fact.Routes
		for _, row := range p.Addresses {
			if row.Host != name {
				state["route:"+row.PodSubnet] = &fact.Record{Digest: row.Address}
				kept = append(kept, name+"/route:"+row.PodSubnet)
				found.Routes = append(found.Routes, fact.HostRoute{Destination: row.PodSubnet, Route: fact.Route{Exists: true, Via: row.Address}})
			}
		}
		gone := fact.HostRoute{Destination: "10.244.99.0/24", Route: fact.Route{Exists: true, Via: "10.88.0.99"}}
		state["route:"+gone.Destination] = &fact.Record{Digest: gone.Via}
		found.Routes = append(found.Routes, gone)
		o.Facts.Put(fact.Key{Kind: fact.KindRoutes, Name: fact.RoutesOfMetric(resource.RouteMetric)}, found)
	}
	delta := p.Diff(observed)
	forgotten := map[string]bool{}
	for _, item := range delta.Items {
		id := item.Step.Resource.ID()
		switch {
		case id.Kind() == resource.KindStaticRoutes && (item.Change.Action != resource.NoOp || item.Change.Record.Empty()):
			t.Errorf("%s is not taken over as it is: %+v", item.Step.ID(), item.Change)
		case id == "route:10.244.99.0/24":
			if item.Change.Action != resource.Delete {
				t.Errorf("%s: %s, to a host that is gone", item.Step.ID(), item.Change.Action)
			}
		case id.Kind() == resource.KindRoute:
			if item.Change.Action != resource.NoOp {
				t.Errorf("%s is to %s", item.Step.ID(), item.Change.Action)
			}
			forgotten[string(item.Step.ID())] = true
		}
		if gate, ok := item.Step.Resource.(resource.Gate); ok && ofHandOver(gate) {
			t.Errorf("%s, though no network changes", item.Step.ID())
		}
	}
	for _, id := range kept {
		if !forgotten[id] {
			t.Errorf("%s stays in the state for ever", id)
		}
	}

	// In a switch to another network, the old routes are deleted as usual.
	next := withNetwork(t, networks()["flannel-etcd"])
	for name, o := range follows(p, next).Hosts {
		o.Facts.Host.State.Resources["route:10.244.99.0/24"] = &fact.Record{Digest: "10.88.0.99"}
		observed.Hosts[name] = o
	}
	deleted := 0
	for _, item := range next.Diff(observed).Items {
		if item.Step.Resource.ID().Kind() == resource.KindRoute && item.Change.Action == resource.Delete {
			deleted++
		}
	}
	if deleted != len(next.Hosts()) {
		t.Errorf("%d of %d routes are deleted", deleted, len(next.Hosts()))
	}
}
