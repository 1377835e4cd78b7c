package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const testSnapshot = "etcd-20270102T030405Z-r500.db"

// etcdCase is the observed state of a cluster with three etcd members. The host master-1 has a
// snapshot.
type etcdCase struct {
	Observed
	members fact.EtcdMembers
}

func (c *etcdCase) condition(host, name string, lines ...string) {
	facts, _ := c.Learnt(host)
	facts.Put(fact.Key{Kind: fact.KindCondition, Name: name}, lines)
}

func (c *etcdCase) counter(value string) {
	c.Cluster.Put(fact.Key{Kind: fact.KindEtcd, Name: etcd.CounterPrefix}, fact.Etcd{Keys: map[string]string{etcd.CounterPrefix + "2": value}})
}

// The method crash marks the etcd members on the given hosts as crashed, with the given log output.
// If more than one of the three members has crashed, etcd stops responding.
func (c *etcdCase) crash(log string, hosts ...string) {
	for i, m := range c.members.Members {
		if slices.Contains(hosts, m.Name) {
			c.members.Members[i].Healthy = false
			c.Facts(m.Name).Put(fact.Key{Kind: fact.KindUnit, Name: layout.EtcdService},
				fact.Unit{LoadState: "loaded", ActiveState: "activating", SubState: "auto-restart", UnitFileState: "enabled", NRestarts: 3, Log: log})
		}
	}
	if len(hosts) > 1 {
		c.members = fact.EtcdMembers{}
	}
}

func (c *etcdCase) wipe(hosts ...string) {
	c.crash("", hosts...)
	for _, host := range hosts {
		c.Facts(host).Put(fact.Key{Kind: fact.KindFile, Name: memberPath}, fact.File{})
		c.Facts(host).Put(fact.Key{Kind: fact.KindEtcdData, Name: memberPath + "/wal"}, fact.EtcdData{})
	}
}

func (c *etcdCase) diff(p *Plan) *Delta {
	c.Cluster = c.Cluster.With(fact.EtcdMembersKey, nil)
	if c.members.Members != nil {
		c.Cluster.Put(fact.EtcdMembersKey, c.members)
	}
	return p.Diff(c.Observed)
}

func newEtcdCase(w *world, p *Plan) *etcdCase {
	c := &etcdCase{Observed: w.observe(p)}
	c.members, _ = c.Cluster.EtcdMembers()
	c.members.Revision = 600
	c.condition("master-1", etcd.HistoryQuery, "snapshot "+testSnapshot, "counter 1 2 7")
	c.counter("7")
	return c
}

// containsInOrder checks that the string got contains the given texts, in this order. If no texts
// are given, got must be empty.
func containsInOrder(t *testing.T, got string, texts ...string) {
	t.Helper()
	if len(texts) == 0 && got != "" {
		t.Errorf("unexpected: %s", got)
	}
	rest := got
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Errorf("%q is missing or too early in: %s", text, got)
			return
		}
	}
}

func problemsText(problems []Problem) (text string) {
	for _, p := range problems {
		text += p.Summary + " → " + p.Hint + "\n"
	}
	return text
}

func TestEtcdDataIsProtected(t *testing.T) {
	inv := loadDraft(t, upgradable(36, 3))
	w, p := living(t, inv), compileWith(t, inv, modelCA())
	all := []string{"master-0", "master-1", "master-2"}
	restore := "`kinstall restore /inventories/model.hcl " + testSnapshot + "`"
	forget := func(c *etcdCase, hosts ...string) {
		for _, host := range hosts {
			clear(c.Facts(host).Host.State.Resources)
		}
	}
	for name, tt := range map[string]struct {
		change func(*etcdCase)
		want   []string
	}{
		"healthy":                               {func(*etcdCase) {}, nil},
		"a snapshot after the hosts were asked": {func(c *etcdCase) { c.counter("8") }, nil},
		"snapshots of an earlier kinstall":      {func(c *etcdCase) { c.condition("master-1", etcd.HistoryQuery, "snapshot "+testSnapshot); c.counter("") }, nil},
		"an accepted history":                   {func(c *etcdCase) { c.condition("master-1", etcd.HistoryQuery, "counter 9 2 7"); c.counter("") }, nil},
		"a lagging member without a quorum":     {func(c *etcdCase) { c.members.Quorum, c.members.Revision = false, 1 }, nil},
		"one member lost its data":              {func(c *etcdCase) { c.wipe("master-2") }, nil},

		"a lower revision": {func(c *etcdCase) { c.members.Revision = 499 }, []string{testSnapshot + " on master-1", "revision 499", restore, ".earlier-history` on master-1"}},
		"a lower counter":  {func(c *etcdCase) { c.counter("6") }, []string{"emptied or rolled back", restore}},
		"no counter":       {func(c *etcdCase) { c.counter("") }, []string{"emptied or rolled back", restore}},
		"another cluster ID": {func(c *etcdCase) {
			c.condition("master-1", etcd.HistoryQuery, "snapshot "+testSnapshot, "counter 9 2 7")
		}, []string{"cluster ID 1, the snapshot has 9", restore}},
		"an empty cluster beside the old data": {func(c *etcdCase) { c.counter(""); c.condition("master-0", etcd.DataQuery, "moved /var/lib/etcd/old") },
			[]string{"member.replaced && mv -T /var/lib/etcd/old /var/lib/etcd/member", restore}},

		"all data moved aside": {func(c *etcdCase) {
			c.wipe(all...)
			c.condition("master-2", etcd.DataQuery, "no-wal", "moved /var/lib/etcd/a b")
		},
			[]string{"on master-0, master-1 and master-2", "on master-2 `systemctl stop etcd && mv -T '/var/lib/etcd/a b' /var/lib/etcd/member", "on master-1", restore}},
		"two members lost their data": {func(c *etcdCase) { c.wipe("master-0", "master-1") }, []string{"not mounted", "-from master-2", restore}},
		"the others are only stopped": {func(c *etcdCase) { c.wipe("master-0"); c.crash("", "master-1", "master-2") }, []string{"start etcd on master-1 and master-2"}},
		"only the logs are gone": {func(c *etcdCase) {
			c.crash("", all...)
			for _, host := range all {
				c.condition(host, etcd.DataQuery, "no-wal")
			}
		}, []string{"data is missing", restore}},
		"two reinstalled hosts":            {func(c *etcdCase) { c.wipe("master-0", "master-2"); forget(c, "master-0", "master-2") }, []string{"on master-0 and master-2", "-from master-1"}},
		"reinstalled hosts with snapshots": {func(c *etcdCase) { c.wipe(all...); forget(c, all...) }, []string{"snapshots of an earlier cluster on master-1", restore, ".earlier-history"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newEtcdCase(w, p)
			tt.change(c)
			d := c.diff(p)
			problems := d.EtcdDataProblems()
			containsInOrder(t, problemsText(problems), tt.want...)
			if len(problems) > 0 && d.Problems[0] != problems[0] {
				t.Errorf("the plan's first problem is %v", d.Problems[0])
			}
			restored := c.diff(p.Restore(resource.Snapshot{SHA256: "x", Revision: 500}))
			containsInOrder(t, problemsText(restored.EtcdDataProblems()))
			containsInOrder(t, restored.byStep()[NewStepID("master-1", EtcdUnit)].Step.Resource.(resource.Unit).BeforeStart, ".earlier-history")
		})
	}

	t.Run("a stopped etcd is checked after its start", func(t *testing.T) {
		c := newEtcdCase(w, p)
		c.counter("6")
		started := c.Cluster.With(fact.EtcdMembersKey, c.members)
		c.crash("", all...)
		d := c.diff(p)
		if problems, checked := d.CheckEtcdHistory(started); !d.EtcdHistoryUnchecked() || !checked || len(problems) != 1 {
			t.Errorf("unchecked: %t; after the start: %v, %t", d.EtcdHistoryUnchecked(), problems, checked)
		}
	})

	t.Run("a host that becomes a member again keeps its old snapshots", func(t *testing.T) {
		next := upgradable(36, 3)
		next.members = append(slices.Clone(all), "worker-0")
		p := compileWith(t, loadDraft(t, next), modelCA())
		c := newEtcdCase(w, p)
		c.condition("worker-0", etcd.HistoryQuery, "snapshot "+testSnapshot, "counter 9 9 9")
		d := c.diff(p)
		containsInOrder(t, problemsText(d.Problems))
		containsInOrder(t, d.byStep()[NewStepID("worker-0", EtcdUnit)].Step.Resource.(resource.Unit).BeforeStart, ".earlier-history", layout.EtcdPermit)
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
			c := newEtcdCase(w, p)
			c.crash(tt.log, tt.hosts...)
			containsInOrder(t, c.diff(p).byStep()[NewStepID("master-0", EtcdUnit)].Change.Hint, tt.want...)
		})
	}
}

func TestDefragmentation(t *testing.T) {
	a := newTestCA(t)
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
		p := labWith(t, a, func(inv *inventory.Inventory) { inv.Etcd.Args = map[string]string{"snapshot-count": "5"} })
		observed := becomes(t, a, labWith(t, a), p)
		members, _ := observed.Cluster.EtcdMembers()
		slices.SortFunc(members.Members, func(a, b fact.EtcdMember) int { return strings.Compare(a.Name, b.Name) })
		c.change(&members)
		observed.Cluster.Put(fact.EtcdMembersKey, members)
		d := p.Diff(observed)
		order, after := ordered(t, d), map[StepID][]StepID{}
		for _, item := range d.Items {
			after[item.Step.ID()] = item.Step.After
		}
		full := slices.ContainsFunc(d.Problems, func(p Problem) bool { return p.Code == "etcd-full" })
		if slices.Contains(order, step) != c.planned || full != c.full || awaited(after, "wudang/unit:etcd.service")[step] != c.planned {
			t.Errorf("%s: steps %v, problems %v", c.name, order, d.Problems)
		}
	}
}
