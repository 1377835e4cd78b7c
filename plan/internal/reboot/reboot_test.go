package reboot_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

// rebootDelta plans a rolling reboot in a simulated cluster. Every host has the boot ID "now". The
// map has each host's answer to fact.RebootQuery. The edit function may be nil.
func rebootDelta(t *testing.T, w *plantest.World, d plantest.Draft, o plan.RebootOptions, answers map[string][]string, edit func(plan.Observed)) *plan.Delta {
	t.Helper()
	o.Now = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	p := plantest.CompileWith(t, plantest.LoadDraft(t, d), plantest.ModelCA()).Reboot(o)
	observed := w.Observe(p)
	for name, found := range observed.Hosts {
		if found.Err == nil {
			found.Facts.Host.BootID = "now"
			found.Facts.Put(fact.RebootQuery().Key(), answers[name])
			observed.Hosts[name] = found
		}
	}
	if edit != nil {
		edit(observed)
	}
	return p.Diff(observed)
}

// rebootOrderOf returns the batches of a rolling reboot, with "~" after each host that may not reboot.
func rebootOrderOf(d *plan.Delta) string {
	var batches []string
	for _, phase := range d.Phases() {
		var names []string
		for _, host := range phase.Hosts {
			if plantest.ItemsOf(d)[plan.NewStepID(host, resource.Reboot{}.ID())].Change.Action != resource.Restart {
				host += "~"
			}
			names = append(names, host)
		}
		batches = append(batches, strings.Join(names, "+"))
	}
	return strings.Join(batches, " ")
}

func withLeader(host string) func(plan.Observed) {
	return func(o plan.Observed) {
		members, _ := o.Cluster.EtcdMembers()
		members.Leader = members.Members[slices.IndexFunc(members.Members, func(m fact.EtcdMember) bool { return m.Name == host })].ID
		o.Cluster.Put(fact.EtcdMembersKey, members)
	}
}

func TestRebootOrder(t *testing.T) {
	d := plantest.Upgradable(36, 3)
	d.Workers = 4
	w := plantest.Living(t, plantest.LoadDraft(t, d))
	const old, open = " 2026-01-01T00:00:00Z", " 2026-05-31T00:00:00Z"
	all := func(line string, others map[string][]string) map[string][]string {
		answers := map[string][]string{}
		for name := range w.Hosts {
			answers[name] = []string{line}
		}
		for name, lines := range others {
			answers[name] = lines
		}
		return answers
	}
	const whole = "worker-0 worker-1+worker-2 worker-3 master-0 master-2 master-1"
	for name, c := range map[string]struct {
		options plan.RebootOptions
		answers map[string][]string
		want    string
	}{
		"workers in batches, the leader last": {want: whole},
		"after a complete run":                {answers: all("record done"+open, nil), want: whole},
		"killed while it recorded its start":  {answers: all("record done"+old, map[string][]string{"worker-2": {"record pending" + open}}), want: whole},
		"parallelism":                         {options: plan.RebootOptions{Parallelism: 1}, want: "worker-0 worker-1 worker-2 worker-3 master-0 master-2 master-1"},
		"limit":                               {options: plan.RebootOptions{Hosts: []string{"master-2", "worker-3"}}, want: "worker-3 master-2"},
		"none required":                       {options: plan.RebootOptions{IfRequired: true}},
		"one required":                        {options: plan.RebootOptions{IfRequired: true}, answers: map[string][]string{"master-1": {"required why"}}, want: "master-1"},
		"required after the upgrade": {options: plan.RebootOptions{IfRequired: true, UpgradePackages: true, Hosts: []string{"worker-0", "worker-1"}},
			answers: map[string][]string{"worker-1": {"required why"}}, want: "worker-0~ worker-1"},
		"resumed after the reboot": {answers: all("record done"+open, map[string][]string{"master-0": {"record pending" + open}, "master-1": {"record begun" + open + " before"}}),
			want: "master-1~ master-0"},
		"resumed before the reboot": {options: plan.RebootOptions{IfRequired: true}, answers: all("record done"+open, map[string][]string{"master-1": {"record begun" + open + " now"}}),
			want: "master-1"},
		"resumed batch": {answers: all("record done"+open, map[string][]string{"worker-1": {"record begun" + open + " now"}, "worker-2": {"record begun" + open + " before"}, "worker-3": {"record pending" + open}}),
			want: "worker-1+worker-2~ worker-3"},
		"a finished host needs a reboot again": {options: plan.RebootOptions{IfRequired: true}, want: "worker-0 master-0~",
			answers: all("record done"+open, map[string][]string{"worker-0": {"record done" + open, "required why"}, "master-0": {"record pending" + open}})},
		"a rebooted host needs a reboot again": {options: plan.RebootOptions{IfRequired: true}, answers: map[string][]string{"worker-0": {"record begun" + open + " before", "required why"}}, want: "worker-0"},
		"an expired run":                       {answers: all("record done"+old, map[string][]string{"master-0": {"record pending" + old}}), want: whole},
		"an expired run left a host out of service": {options: plan.RebootOptions{IfRequired: true}, want: "worker-1~",
			answers: all("record pending"+old, map[string][]string{"worker-1": {"record begun" + old + " before"}})},
		"limited to a finished host": {options: plan.RebootOptions{Hosts: []string{"worker-0"}}, answers: all("record pending"+open, map[string][]string{"worker-0": {"record done" + open}}),
			want: "worker-0"},
	} {
		delta := rebootDelta(t, w, d, c.options, c.answers, withLeader("master-1"))
		if got := rebootOrderOf(delta); got != c.want || len(delta.Problems) > 0 {
			t.Errorf("%s: the order is %q, want %q; problems: %v", name, got, c.want, delta.Problems)
		}
		var before []plan.StepID
		for _, phase := range delta.Phases() {
			var ids []plan.StepID
			for _, host := range phase.Hosts {
				id := plan.NewStepID(host, resource.Reboot{}.ID())
				if diff := cmp.Diff(before, plantest.ItemsOf(delta)[id].Step.After); diff != "" {
					t.Errorf("%s: %s waits for (-want +got):\n%s", name, host, diff)
				}
				ids = append(ids, id)
			}
			before = ids
		}
	}
}

// A reboot runs the health checks of every service on the host, and changes nothing else.
func TestRebootSteps(t *testing.T) {
	d := plantest.Upgradable(36, 3)
	d.Balancers, d.VIP = 2, true
	delta := rebootDelta(t, plantest.Living(t, plantest.LoadDraft(t, d)), d, plan.RebootOptions{UpgradePackages: true}, nil, nil)
	if history := delta.HistoryAtStart(plan.Run{}); len(history.Hosts) > 0 || len(delta.Destructive()) > 0 {
		t.Errorf("history on %v, destructive changes %v", history.Hosts, delta.Destructive())
	}
	inv := delta.Plan.Inventory
	for _, item := range delta.Items {
		h, _ := inv.Host(item.Step.Host)
		r, rollout := item.Step.Resource.(resource.Reboot), item.Step.Rollout
		waits := func(kind resource.CheckKind) bool {
			return slices.ContainsFunc(rollout.Before, func(g resource.Gate) bool { return g.Kind == kind })
		}
		checks := func(kind resource.CheckKind) bool {
			return slices.ContainsFunc(rollout.After, func(c resource.Check) bool { return c.Kind == kind })
		}
		master, balancer := h.Has("master"), inv.Balances(h.Name)
		for what, holds := range map[string]bool{
			"the others":     waits(resource.CheckEtcdWithout) && waits(resource.CheckAPIServer) && waits(resource.CheckOtherNodes),
			"the drain":      (rollout.Evacuate == h.Name) == h.IsNode(),
			"the new pod":    (r.Pods != nil) == h.IsNode() && checks(resource.CheckNode) == h.IsNode(),
			"etcd":           r.Member == h.Has("etcd") && checks(resource.CheckEtcd) == h.Has("etcd"),
			"the API server": checks(resource.CheckAPIServer) == master && (len(rollout.Drains) == 2) == master,
			"the VIP":        r.VIP.IsValid() == balancer && waits(resource.CheckVirtualAddressWithout) == balancer,
			"held packages":  len(r.Held) == 0,
		} {
			if !holds {
				t.Errorf("%s: wrong for %s: %+v, %+v", h.Name, what, r, rollout)
			}
		}
	}
}

func TestRebootWarningsAndProblems(t *testing.T) {
	ha := plantest.Upgradable(36, 3)
	ha.Balancers, ha.VIP = 2, true
	with := func(edit func(*plantest.Draft)) plantest.Draft {
		d := ha
		edit(&d)
		return d
	}
	single := with(func(d *plantest.Draft) { d.Masters, d.Workers, d.Balancers = 1, 0, 0 })
	pods := func(pod fact.NodePod) func(plan.Observed) {
		return func(o plan.Observed) {
			o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "worker-0"}, fact.Node{Exists: true, Ready: true, Pods: []fact.NodePod{pod}})
		}
	}
	onWorker := func(key fact.Key, answer any) func(plan.Observed) {
		return func(o plan.Observed) { o.Hosts["worker-0"].Facts.Put(key, answer) }
	}
	kubelet := fact.Key{Kind: fact.KindUnit, Name: plan.KubeletUnit}
	for _, c := range []struct {
		installed, planned plantest.Draft
		limit              []string
		down               string
		edit               func(plan.Observed)
		want               string
	}{
		{installed: single, planned: single, want: "warning: the API is unavailable while master-0 reboots: it is the only control-plane node"},
		{installed: single, planned: single, want: "warning: the pods on master-0 are not evicted"},
		{installed: plantest.Upgradable(36, 3), planned: plantest.Upgradable(36, 3), want: "it has the only load balancer"},
		{installed: ha, planned: with(func(d *plantest.Draft) { d.Workers = 3 }), want: "warning: worker-2 is not installed yet, and is not rebooted"},
		{installed: ha, planned: with(func(d *plantest.Draft) { d.Workers = 3 }), limit: []string{"worker-2"}, want: "problem: worker-2 is not installed yet"},
		{installed: ha, planned: with(func(d *plantest.Draft) { d.Kubernetes = 4 }), want: "which a reboot does not apply"},
		{installed: ha, planned: with(func(d *plantest.Draft) { d.Balancer = "haproxy" }), want: "runs other services than the inventory specifies: haproxy.service, nginx.service"},
		{installed: ha, planned: ha, edit: pods(fact.NodePod{Namespace: "a", Name: "b", Bare: true}), want: "problem: worker-0 can't be drained"},
		{installed: ha, planned: ha, edit: pods(fact.NodePod{Namespace: "a", Name: "b", Budget: "c"}), want: "warning: worker-0 the disruption budget c"},
		{installed: ha, planned: ha, edit: pods(fact.NodePod{Namespace: "a", Name: "b", EmptyDir: true}), want: "deletes the emptyDir volumes of a/b"},
		{installed: ha, planned: ha, edit: onWorker(kubelet, fact.Unit{LoadState: "loaded", ActiveState: "active", UnitFileState: "disabled"}),
			want: "problem: worker-0 may not come back from a reboot: kubelet.service: not enabled at boot"},
		{installed: ha, planned: ha, edit: onWorker(fact.Key{Kind: fact.KindFile, Name: "/usr/local/bin/kubelet"}, fact.File{}), want: "problem: worker-0 may not come back from a reboot: kubelet"},
		{installed: ha, planned: ha, edit: onWorker(kubelet, fact.Unit{LoadState: "loaded", ActiveState: "failed", UnitFileState: "enabled"}), want: "warning: (cluster) the inventory has"},
		{installed: ha, planned: ha, edit: func(o plan.Observed) {
			o.Cluster.Put(fact.Key{Kind: fact.KindPlacement}, fact.Placement{Err: "timeout"})
		}, want: "problem: (cluster) can't check the effect on workloads: timeout"},
		{installed: ha, planned: ha, limit: []string{"worker-0"}, edit: func(o plan.Observed) {
			o.Facts("master-0").Put(fact.Key{Kind: fact.KindFile, Name: fact.RestorePath}, fact.File{Exists: true, Type: "file", HasContent: true, Content: []byte(`{"by":"anna","required":true}`)})
		}, want: "problem: (cluster) a restore by anna has not finished"},
		{installed: ha, planned: ha, down: "master-2", want: "problem: master-0 can't be rebooted while master-2 is unreachable"},
	} {
		w := plantest.Living(t, plantest.LoadDraft(t, c.installed))
		if c.down != "" {
			w.PowerCut(c.down)
		}
		delta := rebootDelta(t, w, c.planned, plan.RebootOptions{Hosts: c.limit}, nil, c.edit)
		var said strings.Builder
		for _, p := range delta.Problems {
			fmt.Fprintln(&said, "problem:", p.Host, p.Summary)
		}
		for _, p := range delta.Risks {
			fmt.Fprintln(&said, "warning:", p.Host, p.Summary)
		}
		for _, p := range delta.Destructive() {
			fmt.Fprintln(&said, "warning:", p.Summary)
		}
		if !strings.Contains(said.String(), c.want) || len(delta.Problems) > 0 && strings.HasPrefix(c.want, "warning: (cluster)") {
			t.Errorf("the plan lacks %q:\n%s", c.want, said.String())
		}
	}
}

// Pods don't use the load balancer, so its reboot costs no operator its Lease.
func TestOperatorNeedsOnlyAnAPIServer(t *testing.T) {
	for masters, announced := range map[int]bool{1: true, 3: false} {
		d := plantest.Upgradable(36, 3)
		d.Masters = masters
		delta := rebootDelta(t, plantest.Living(t, plantest.LoadDraft(t, d)), d, plan.RebootOptions{}, nil, func(o plan.Observed) {
			o.Cluster.Put(fact.Key{Kind: fact.KindPlacement}, fact.Placement{Nodes: []fact.PlacementNode{{Name: "other", Ready: true}},
				Pods: []fact.PlacedPod{{Workload: "Deployment a/operator", Node: "other", Ready: true, Leads: true, Services: []*fact.Service{{Name: "a/webhook"}}}}})
		})
		if (len(delta.Workloads) > 0) != announced {
			t.Errorf("%d control-plane nodes: %v", masters, delta.Workloads)
		}
	}
}

func TestIngressNeedsTheWaitForReconnection(t *testing.T) {
	d := plantest.Upgradable(36, 3)
	d.Masters = 1
	for _, ingress := range []bool{false, true} {
		delta := rebootDelta(t, plantest.Living(t, plantest.LoadDraft(t, d)), d, plan.RebootOptions{}, nil, func(o plan.Observed) {
			o.Cluster.Put(fact.Key{Kind: fact.KindPlacement}, fact.Placement{HasIngress: ingress})
		})
		if said := fmt.Sprint(delta.Risks); strings.Contains(said, "2m0s for the nodes to reconnect") != ingress || (delta.Protection().Proxies == nil) != ingress {
			t.Errorf("ingress %t: %s", ingress, said)
		}
	}
}
