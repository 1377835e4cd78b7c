package etcd_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestEtcdDataIsProtected(t *testing.T) {
	inv := plantest.LoadDraft(t, plantest.Upgradable(36, 3))
	w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
	all := []string{"master-0", "master-1", "master-2"}
	restore := "`kinstall restore /inventories/model.hcl " + plantest.Snapshot + "`"
	forget := func(c *plantest.EtcdCase, hosts ...string) {
		for _, host := range hosts {
			clear(c.Facts(host).Host.State.Resources)
		}
	}
	for name, tt := range map[string]struct {
		change func(*plantest.EtcdCase)
		want   []string
	}{
		"healthy":                               {func(*plantest.EtcdCase) {}, nil},
		"a snapshot after the hosts were asked": {func(c *plantest.EtcdCase) { c.Counter("8") }, nil},
		"snapshots of an earlier kinstall": {func(c *plantest.EtcdCase) {
			c.Condition("master-1", etcd.HistoryQuery, "snapshot "+plantest.Snapshot)
			c.Counter("")
		}, nil},
		"an accepted history":               {func(c *plantest.EtcdCase) { c.Condition("master-1", etcd.HistoryQuery, "counter 9 2 7"); c.Counter("") }, nil},
		"a lagging member without a quorum": {func(c *plantest.EtcdCase) { c.Members.Quorum, c.Members.Revision = false, 1 }, nil},
		"one member lost its data":          {func(c *plantest.EtcdCase) { c.Wipe("master-2") }, nil},

		"a lower revision": {func(c *plantest.EtcdCase) { c.Members.Revision = 499 }, []string{plantest.Snapshot + " on master-1", "revision 499", restore, ".earlier-history` on master-1"}},
		"a lower counter":  {func(c *plantest.EtcdCase) { c.Counter("6") }, []string{"emptied or rolled back", restore}},
		"no counter":       {func(c *plantest.EtcdCase) { c.Counter("") }, []string{"emptied or rolled back", restore}},
		"another cluster ID": {func(c *plantest.EtcdCase) {
			c.Condition("master-1", etcd.HistoryQuery, "snapshot "+plantest.Snapshot, "counter 9 2 7")
		}, []string{"cluster ID 1, the snapshot has 9", restore}},
		"an empty cluster beside the old data": {func(c *plantest.EtcdCase) {
			c.Counter("")
			c.Condition("master-0", etcd.DataQuery, "moved /var/lib/etcd/old")
		},
			[]string{"member.replaced && mv -T /var/lib/etcd/old /var/lib/etcd/member", restore}},

		"all data moved aside": {func(c *plantest.EtcdCase) {
			c.Wipe(all...)
			c.Condition("master-2", etcd.DataQuery, "no-wal", "moved /var/lib/etcd/a b")
		},
			[]string{"on master-0, master-1 and master-2", "on master-2 `systemctl stop etcd && mv -T '/var/lib/etcd/a b' /var/lib/etcd/member", "on master-1", restore}},
		"two members lost their data": {func(c *plantest.EtcdCase) { c.Wipe("master-0", "master-1") }, []string{"not mounted", "-from master-2", restore}},
		"the others are only stopped": {func(c *plantest.EtcdCase) { c.Wipe("master-0"); c.Crash("", "master-1", "master-2") }, []string{"start etcd on master-1 and master-2"}},
		"only the logs are gone": {func(c *plantest.EtcdCase) {
			c.Crash("", all...)
			for _, host := range all {
				c.Condition(host, etcd.DataQuery, "no-wal")
			}
		}, []string{"data is missing", restore}},
		"two reinstalled hosts":            {func(c *plantest.EtcdCase) { c.Wipe("master-0", "master-2"); forget(c, "master-0", "master-2") }, []string{"on master-0 and master-2", "-from master-1"}},
		"reinstalled hosts with snapshots": {func(c *plantest.EtcdCase) { c.Wipe(all...); forget(c, all...) }, []string{"snapshots of an earlier cluster on master-1", restore, ".earlier-history"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := plantest.NewEtcdCase(w, p)
			tt.change(c)
			d := c.Diff(p)
			problems := d.EtcdDataProblems()
			plantest.ContainsInOrder(t, plantest.ProblemsText(problems), tt.want...)
			if len(problems) > 0 && d.Problems[0] != problems[0] {
				t.Errorf("the plan's first problem is %v", d.Problems[0])
			}
			restored := c.Diff(p.Restore(resource.Snapshot{SHA256: "x", Revision: 500}))
			plantest.ContainsInOrder(t, plantest.ProblemsText(restored.EtcdDataProblems()))
			plantest.ContainsInOrder(t, plantest.ItemsOf(restored)[plan.NewStepID("master-1", plan.EtcdUnit)].Step.Resource.(resource.Unit).BeforeStart, ".earlier-history")
		})
	}

	t.Run("a stopped etcd is checked after its start", func(t *testing.T) {
		c := plantest.NewEtcdCase(w, p)
		c.Counter("6")
		started := c.Cluster.With(fact.EtcdMembersKey, c.Members)
		c.Crash("", all...)
		d := c.Diff(p)
		if problems, checked := d.CheckEtcdHistory(started); !d.EtcdHistoryUnchecked() || !checked || len(problems) != 1 {
			t.Errorf("unchecked: %t; after the start: %v, %t", d.EtcdHistoryUnchecked(), problems, checked)
		}
	})

	t.Run("a host that becomes a member again keeps its old snapshots", func(t *testing.T) {
		next := plantest.Upgradable(36, 3)
		next.Members = append(slices.Clone(all), "worker-0")
		p := plantest.CompileWith(t, plantest.LoadDraft(t, next), plantest.ModelCA())
		c := plantest.NewEtcdCase(w, p)
		c.Condition("worker-0", etcd.HistoryQuery, "snapshot "+plantest.Snapshot, "counter 9 9 9")
		d := c.Diff(p)
		plantest.ContainsInOrder(t, plantest.ProblemsText(d.Problems))
		plantest.ContainsInOrder(t, plantest.ItemsOf(d)[plan.NewStepID("worker-0", plan.EtcdUnit)].Step.Resource.(resource.Unit).BeforeStart, ".earlier-history", layout.EtcdPermit)
	})

	const rolledBack = "panic: tocommit(30) is out of range [lastIndex(9)]"
	for name, tt := range map[string]struct {
		log   string
		hosts []string
		want  []string
	}{
		"with a quorum":     {rolledBack, all[:1], []string{"replace this member", "on master-0", "kinstall apply"}},
		"one member intact": {rolledBack, all[:2], []string{"-from master-2", restore}},
		"no member intact":  {rolledBack, all, []string{"no quorum", "which is on master-1", restore}},
		"an unknown cause":  {"panic: something new", all[:1], []string{"if the member's data is damaged", "replace this member"}},
		"a port is in use":  {`{"level":"fatal","error":"listen tcp 10.0.0.1:2380: bind: address already in use"}`, all[:1], []string{"port 2380"}},
	} {
		t.Run("a crash: "+name, func(t *testing.T) {
			c := plantest.NewEtcdCase(w, p)
			c.Crash(tt.log, tt.hosts...)
			plantest.ContainsInOrder(t, plantest.ItemsOf(c.Diff(p))[plan.NewStepID("master-0", plan.EtcdUnit)].Change.Hint, tt.want...)
		})
	}
}

func TestDefragmentation(t *testing.T) {
	a := plantest.NewCA(t)
	const step = "emei/command:etcd/defragment"
	for _, c := range []struct {
		name          string
		change        func(*fact.EtcdMembers)
		planned, full bool
	}{
		{"little is unused", func(e *fact.EtcdMembers) { e.Members[1].Size = 400 << 20 }, false, false},
		{"a fifth of the quota is unused", func(e *fact.EtcdMembers) { e.Members[1].Size = 420 << 20 }, true, false},
		{"a member is down", func(e *fact.EtcdMembers) { e.Members[1].Size, e.Members[2].Healthy = 2<<30, false }, false, false},
		{"fragmentation has caused the alarm", func(e *fact.EtcdMembers) { e.Members[1].Size, e.Full = 2<<30, true }, true, false},
		{"data has caused the alarm", func(e *fact.EtcdMembers) { e.Members[1].Size, e.Members[1].InUse, e.Full = 2<<30, 2<<30, true }, false, true},
	} {
		p := plantest.LabWith(t, a, func(inv *inventory.Inventory) { inv.Etcd.Args = map[string]string{"snapshot-count": "5"} })
		observed := plantest.Becomes(t, a, plantest.LabWith(t, a), p)
		members, _ := observed.Cluster.EtcdMembers()
		slices.SortFunc(members.Members, func(a, b fact.EtcdMember) int { return strings.Compare(a.Name, b.Name) })
		c.change(&members)
		observed.Cluster.Put(fact.EtcdMembersKey, members)
		d := p.Diff(observed)
		order, after := plantest.Ordered(t, d), map[plan.StepID][]plan.StepID{}
		for _, item := range d.Items {
			after[item.Step.ID()] = item.Step.After
		}
		full := slices.ContainsFunc(d.Problems, func(p plan.Problem) bool { return p.Code == "etcd-full" })
		if slices.Contains(order, step) != c.planned || full != c.full || plantest.Awaited(after, "wudang/unit:etcd.service")[step] != c.planned {
			t.Errorf("%s: steps %v, problems %v", c.name, order, d.Problems)
		}
		if item := plantest.ItemsOf(d)[step]; item != nil && strings.Contains(item.Change.Reasons[0].Text, "NOSPACE") != members.Full {
			t.Errorf("%s: reasons %v", c.name, item.Change.Reasons)
		}
	}
}
