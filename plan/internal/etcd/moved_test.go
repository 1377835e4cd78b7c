package etcd_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function `renumbered` builds the inventory that a draft describes, and gives the named hosts
// new addresses.
func renumbered(t *testing.T, d plantest.Draft, hosts ...string) *inventory.Inventory {
	inv := plantest.LoadDraft(t, d)
	for i, h := range inv.Hosts {
		if slices.Contains(hosts, h.Name) {
			inv.Hosts[i].Address = netip.MustParseAddr(fmt.Sprint("10.88.0.", 100+i))
		}
	}
	return inv
}

func TestEtcdMemberAddressChanges(t *testing.T) {
	three := plantest.Draft{Masters: 3, Workers: 1, Runtime: "containerd", Network: `"routes" {}`, Kubernetes: 2, Etcd: 7, Balancers: 3}
	one := three
	one.Masters, one.Balancers = 1, 1
	const all = "master-0,master-1,master-2"
	for _, test := range []struct {
		name        string
		cluster     plantest.Draft
		moved, from string
	}{
		{"the only one", one, "master-0", "master-0"},
		{"all, with the worker", three, all + ",worker-0", all},
		{"two of three", three, "master-0,master-2", all},
		{"one of three", three, "master-1", ""},
		{"only the worker", one, "worker-0", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := plantest.Living(t, plantest.LoadDraft(t, test.cluster))
			p := plantest.CompileWith(t, renumbered(t, test.cluster, strings.Split(test.moved, ",")...), plantest.ModelCA())
			answering, silent := w.Observe(p), w.Observe(p)
			silent.Cluster = fact.NewSet(fact.Host{})
			for _, observed := range []plan.Observed{answering, silent} {
				if test.from == "" {
					if problems := fmt.Sprint(p.Diff(observed).Problems); strings.Contains(problems, "have new addresses") {
						t.Error(problems)
					}
					continue
				}
				problems := p.Diff(observed).Problems
				if len(problems) != 1 || !strings.HasSuffix(problems[0].Hint, "\nkinstall restore /inventories/model.hcl -from "+test.from) {
					t.Errorf("problems: %v", problems)
				}
				d := p.Restore(plantest.Backup).Diff(observed)
				plantest.ExpectSaid(t, d.Problems, "")
				expectNoWaitForPeers(t, d)
			}
		})
	}
}

// If etcd runs on separate hosts, an apply can change the addresses of the control-plane nodes.
func TestAPIServerAddressChanges(t *testing.T) {
	cluster := plantest.Draft{Masters: 3, Workers: 1, Runtime: "containerd", Network: `"routes" {}`, Kubernetes: 2, Etcd: 7, Balancers: 3, Members: []string{"worker-0"}}
	w := plantest.Living(t, plantest.LoadDraft(t, cluster))
	p := plantest.CompileWith(t, renumbered(t, cluster, "master-0", "master-1", "master-2"), plantest.ModelCA())
	d := p.Diff(w.Observe(p))
	plantest.ExpectSaid(t, d.Problems, "")
	expectNoWaitForPeers(t, d)

	p = plantest.CompileWith(t, renumbered(t, cluster, "master-0"), plantest.ModelCA())
	if d := p.Diff(w.Observe(p)); !slices.ContainsFunc(d.Turns, func(turn plan.Turn) bool { return turn.Group == model.GroupBalancers }) {
		t.Errorf("no rolling update of the load balancers, although two API servers work: %v", d.Turns)
	}
}

func TestEtcdMemberHintsDeleteNothing(t *testing.T) {
	const three = "shaolin wudang emei"
	for _, s := range []etcdStory{
		{roles: "shaolin", data: three, state: three, lived: three, begun: three},
		{roles: three, data: three, foreign: "emei", list: "shaolin! wudang!"},
	} {
		p, observed := s.observe(t)
		problems := p.Diff(observed).Problems
		if len(problems) == 0 {
			t.Fatal("no problems")
		}
		for _, problem := range problems {
			advice, command, _ := strings.Cut(problem.Hint, "\n")
			if command != "systemctl stop etcd; mv -T --backup=numbered /var/lib/etcd/member /var/lib/etcd/member.old" || !strings.Contains(advice, "loses") && !strings.Contains(advice, "without any objects") {
				t.Errorf("%s: %s", problem.Summary, problem.Hint)
			}
		}
	}
}

func expectNoWaitForPeers(t *testing.T, d *plan.Delta) {
	t.Helper()
	items := plantest.ItemsOf(d)
	for _, turn := range d.Turns {
		if before := items[turn.Step].Step.Rollout.Before; len(before) > 0 {
			t.Errorf("%s waits until %s", turn.Step, before[0].Text)
		}
	}
	for item, pod := range model.ChangesOf[resource.StaticPod](d.Items) {
		if pod.WithKubelet != (pod.Name == layout.APIServerPod) {
			t.Errorf("%s is replaced with its kubelet: %t", item.Step.ID(), pod.WithKubelet)
		}
	}
	for item, unit := range model.ChangesOf[resource.Unit](d.Items) {
		if unit.Name == layout.EtcdProxyUnit && item.Change.Action == resource.Reload {
			t.Errorf("%s only reloads, so its old process keeps the connections to the old addresses", item.Step.ID())
		}
	}
	plantest.Ordered(t, d)
	plantest.KeepsPhases(t, d, d.Graph())
}
