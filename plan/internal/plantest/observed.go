package plantest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/etcd"
	"github.com/kinstall/kinstall/plan/internal/expected"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Installed returns the observed state of hosts that match the plan. It omits all
// facts that the plan does not query.
func Installed(t testing.TB, p *plan.Plan, a CA) plan.Observed {
	observed := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
	steps := map[string][]plan.Step{}
	for _, s := range p.Steps {
		steps[s.Host] = append(steps[s.Host], s)
	}
	for _, h := range p.Inventory.Hosts {
		queries := p.Queries(h.Name)
		facts := fact.NewSet(fact.Host{
			Hostname: h.Name, OS: "debian", Architecture: "amd64", Time: BenchTime,
			Addresses: []string{h.Address.String()}, DiskFree: map[string]int64{"/": 100 << 30}, Interfaces: map[string][]string{}, Links: map[string]fact.Link{},
			State: fact.State{Version: fact.StateVersion, Cluster: p.Inventory.Cluster.Name, Resources: map[string]*fact.Record{}},
		})
		for _, s := range steps[h.Name] {
			Settle(t, facts, s.Resource, a)
		}
		for _, q := range queries {
			if q.Kind == fact.KindPath {
				facts.Put(q.Key(), fact.Path{Answers: true, Fits: true})
			}
		}
		var err error
		if facts.Host.State, err = fact.ParseState(facts.Host.State.Format()); err != nil {
			t.Fatal(err)
		}
		observed.Hosts[h.Name] = plan.Observation{Facts: facts}
	}
	return observed
}

// Settle adds the facts that a host reports when a resource is in its desired state.
func Settle(t testing.TB, facts fact.Set, r resource.Resource, a CA) {
	t.Helper()
	if err := expected.Settle(facts, r, func(c resource.Certificate) []byte { return a.Issue(t, c) }); err != nil {
		t.Fatal(err)
	}
}

// Bare returns the observation of a freshly installed machine.
func Bare(p *plan.Plan, h inventory.Host) plan.Observation {
	hostname := h.Name
	if p.Inventory.Preparation.SetHostname {
		hostname = "debian"
	}
	facts := fact.NewSet(fact.Host{
		Hostname: hostname, OS: "debian", Architecture: "amd64", Time: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		Addresses: []string{h.Address.String()}, DiskFree: map[string]int64{"/": 100 << 30}, SwapActive: []string{"/dev/sda2"},
	})
	if h.AddressV6.IsValid() {
		facts.Host.Addresses = append(facts.Host.Addresses, h.AddressV6.String())
	}
	for _, q := range p.Queries(h.Name) {
		facts.Put(q.Key(), expected.Bare(q))
	}
	return plan.Observation{Facts: facts}
}

// SeenCluster returns the observed state of a cluster in which pods work.
func SeenCluster(p *plan.Plan) plan.Observed {
	o := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
	var check []fact.ClusterPod
	for i, h := range p.Inventory.Nodes() {
		facts := fact.NewSet(fact.Host{})
		facts.Put(fact.Key{Kind: fact.KindPodView, Name: component.CheckPods}, fact.PodView{API: fact.Answers, DNS: fact.Answers})
		o.Hosts[h.Name] = plan.Observation{Facts: facts}
		o.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: h.Name}, fact.Node{Exists: true, Ready: true})
		check = append(check, fact.ClusterPod{Name: "network-check-" + h.Name, Node: h.Name, Address: "10.244.0." + string(rune('1'+i)), Ready: true})
	}
	o.Cluster.Put(fact.Key{Kind: fact.KindPods, Name: component.CheckPods}, check)
	o.Cluster.Put(fact.Key{Kind: fact.KindPods, Name: plan.DNSPods}, []fact.ClusterPod{{Name: "coredns-1", Node: p.Inventory.Nodes()[0].Name, Address: "10.244.0.9", Ready: true}})
	return o
}

// WithMembers compiles the lab inventory with the role `etcd` on the named hosts.
func WithMembers(t *testing.T, a CA, names ...string) *plan.Plan {
	t.Helper()
	inv := Load(t, "lab")
	for i, h := range inv.Hosts {
		inv.Hosts[i].Roles = slices.DeleteFunc(slices.Clone(h.Roles), func(r string) bool { return r == inventory.RoleEtcd })
		if slices.Contains(names, h.Name) {
			inv.Hosts[i].Roles = append(inv.Hosts[i].Roles, inventory.RoleEtcd)
		}
	}
	return CompileWith(t, inv, a)
}

// Becomes returns the observed state of a healthy cluster that was installed with
// the plan `old`. The state also answers the queries of the plan `next`, so that the caller can
// diff `next` against it.
func Becomes(t *testing.T, a CA, old, next *plan.Plan) plan.Observed {
	t.Helper()
	observed := Installed(t, old, a)
	found := fact.EtcdMembers{Quorum: true, ClusterID: StoryCluster}
	for _, h := range old.Inventory.Hosts {
		facts := observed.Hosts[h.Name].Facts
		for _, q := range slices.Concat(old.Queries(h.Name), next.Queries(h.Name)) {
			answer := expected.Bare(q)
			switch {
			case q.Kind == fact.KindStaticPod && h.Has(inventory.RoleMaster):
				answer = fact.Pod{UID: "x", Started: "x", Running: true}
			case q.Kind == fact.KindFile && q.Name == layout.MemberDirectory(old.Inventory):
				answer = fact.File{Exists: h.Has(inventory.RoleEtcd), Type: "directory"}
			}
			if !facts.Has(q.Key()) {
				facts.Put(q.Key(), answer)
			}
		}
		if h.Has(inventory.RoleEtcd) {
			m := fact.EtcdMember{ID: uint64(h.Name[0]), Name: h.Name, PeerURLs: []string{etcd.PeerURL(h)}, ClientURLs: []string{"https://client"}, Healthy: true}
			facts.Put(fact.Key{Kind: fact.KindEtcdData, Name: layout.LogDirectory(old.Inventory)}, fact.EtcdData{MemberID: m.ID, ClusterID: StoryCluster})
			found.Members = append(found.Members, m)
		}
	}
	for _, s := range old.Steps {
		// etcd's bootstrap file keeps the content that the old plan wrote.
		if file, ok := s.Resource.(resource.File); ok && file.Path == layout.BootstrapFile {
			observed.Hosts[s.Host].Facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.BootstrapFile}, fact.File{
				Exists: true, Type: "file", Mode: file.Own().Mode, Owner: "root", Group: "root", SHA256: file.Digest(), Content: []byte(file.Content), HasContent: true})
		}
	}
	found.Leader = found.Members[0].ID
	observed.Cluster.Put(fact.EtcdMembersKey, found)
	return observed
}

const StoryCluster = 0xc1

var Backup = resource.Snapshot{SHA256: strings.Repeat("ab", 32), Size: 1 << 20, Revision: 41, Taken: "2027-01-02 03:04 UTC"}

// WentBack makes the state files of hosts older than the workstation's last apply.
func WentBack(observed plan.Observed, hosts ...string) {
	for _, observations := range []map[string]plan.Observation{observed.Hosts, observed.Elsewhere} {
		for _, host := range hosts {
			if o, ok := observations[host]; ok {
				o.Applied = time.Unix(2000, 0)
				o.Facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.StatePath}, fact.File{Exists: true, MTime: time.Unix(1000, 0)})
				observations[host] = o
			}
		}
	}
}
