package plantest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// simEtcd is the simulated member list that all members agree on.
type simEtcd struct {
	Members  []simMember
	founders string // the --initial-cluster value of the first members
	last     uint64 // the last assigned member ID
}

type simMember struct {
	id      uint64
	host    string
	url     string
	learner bool
	served  bool
}

const simClusterID = 1

func (e *simEtcd) add(host, url string, learner bool) uint64 {
	e.last++
	e.Members = append(e.Members, simMember{id: e.last, host: host, url: url, learner: learner})
	return e.last
}

// find returns the index of the first matching member, or -1.
func (e *simEtcd) find(fits func(simMember) bool) int { return slices.IndexFunc(e.Members, fits) }

// The method initial returns the --initial-cluster value that a joining member must have.
func (e *simEtcd) initial() string {
	var all []string
	for _, m := range e.Members {
		all = append(all, m.host+"="+m.url)
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// Lists reports whether a host's etcd data belongs to a member in etcd's current member
// list.
func (w *World) Lists(host string) bool {
	id := w.Host(host).member
	return id != 0 && w.Etcd.find(func(m simMember) bool { return m.id == id }) >= 0
}

func (w *World) memberRuns(m simMember) bool {
	return !w.Host(m.host).Down && w.Host(m.host).member == m.id && w.Runs(m.host, layout.EtcdService)
}

// Voters counts the running voting members and all voting members. It skips the member
// whose ID is passed as the argument.
func (w *World) Voters(without uint64) (up, all int) {
	for _, m := range w.Etcd.Members {
		if m.learner || m.id == without {
			continue
		}
		all++
		if w.memberRuns(m) {
			up++
		}
	}
	return up, all
}

func (w *World) quorum() bool {
	up, all := w.Voters(0)
	return all > 0 && up > all/2
}

// The method joins simulates the start of etcd on a host, and reports whether it succeeds. A host
// without data either bootstraps a new cluster or joins the existing cluster. It can join only if
// the member list in its bootstrap file matches etcd's member list exactly.
func (w *World) joins(host string) bool {
	h := w.Host(host)
	if h.member == 0 {
		file := h.Files[layout.BootstrapFile]
		facts := fact.NewSet(fact.Host{})
		facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.BootstrapFile}, file)
		initial := model.FlagIn(facts, layout.BootstrapFile, "ETCD_INITIAL_CLUSTER")
		switch state := model.FlagIn(facts, layout.BootstrapFile, "ETCD_INITIAL_CLUSTER_STATE"); {
		case state == "existing" && initial != w.Etcd.initial():
			return false
		case state == "new" && len(w.Etcd.Members) == 0:
			w.Etcd.founders = initial
			for _, word := range strings.Split(initial, ",") {
				name, url, _ := strings.Cut(word, "=")
				w.Etcd.add(name, url, false)
			}
		case state == "new" && initial != w.Etcd.founders:
			panic(fmt.Sprintf("%s founds an etcd of its own: %s", host, initial))
		}
		i := w.Etcd.find(func(m simMember) bool { return m.host == host })
		if i < 0 || w.Etcd.Members[i].served {
			return false // etcd refuses a member that has run before and now has no data
		}
		h.member = w.Etcd.Members[i].id
		w.Put(host, memberPath, fact.File{Exists: true, Type: "directory", Owner: hardening.EtcdUser, Group: hardening.EtcdUser})
	}
	return w.Lists(host)
}

const memberPath = "/var/lib/etcd/member"

// serveMembers marks the running members as started, if there is a quorum.
func (w *World) serveMembers() {
	if !w.quorum() {
		return
	}
	for i, m := range w.Etcd.Members {
		w.Etcd.Members[i].served = m.served || w.memberRuns(m)
	}
}

// observeMembers adds etcd's member list if a member answers. A member that is waiting for its
// first quorum does not answer.
func (w *World) observeMembers(observed plan.Observed) {
	found := fact.EtcdMembers{Quorum: w.quorum(), ClusterID: simClusterID}
	answers := found.Quorum
	found.Quorum = found.Quorum && !w.NoQuorum
	for _, m := range w.Etcd.Members {
		e := fact.EtcdMember{ID: m.id, Name: m.host, PeerURLs: []string{m.url}, Learner: m.learner, Healthy: found.Quorum && w.memberRuns(m)}
		if m.served {
			e.ClientURLs = []string{"https://client"}
			answers = answers || w.memberRuns(m)
		} else if w.Etcd.founders == "" || !strings.Contains(w.Etcd.founders, m.host+"=") {
			e.Name = "" // a member reports its name when it starts
		}
		if e.Healthy && found.Leader == 0 && !m.learner {
			found.Leader = m.id
		}
		found.Members = append(found.Members, e)
	}
	if answers {
		observed.Cluster.Put(fact.EtcdMembersKey, found)
	}
}

// wipe deletes a member's data.
func (w *World) wipe(host string) {
	h := w.Host(host)
	h.member = 0
	delete(h.Files, memberPath)
	if p := h.Processes[layout.EtcdService]; p != nil {
		p.Running, p.starting, p.Unhealthy = false, false, false
	}
}

// MoveDataAside stops etcd on all hosts, and takes its data away. The member list is lost with it.
func (w *World) MoveDataAside() {
	for host := range w.Hosts {
		w.wipe(host)
	}
	w.Etcd = simEtcd{}
}

// ChangesList reports whether a step changes etcd's member list.
func ChangesList(r resource.Resource) bool {
	switch r.(type) {
	case resource.EtcdLearner, resource.EtcdVoter, resource.EtcdRemoval:
		return true
	}
	return false
}

// changeList simulates a step that changes etcd's member list. It fails if the current list differs
// from the list that the step expects. If a real etcd would reject the change for now, it returns
// an error that makes the caller retry.
func (r *simRun) changeList(item plan.Item) error {
	w := r.w
	observed := plan.Observed{Cluster: fact.NewSet(fact.Host{})}
	w.observeMembers(observed)
	found, err := observed.Cluster.EtcdMembers()
	if err != nil || !found.Quorum {
		return errNot
	}
	place := func(e resource.EtcdEntry) int {
		return w.Etcd.find(func(m simMember) bool { return (e.ID == 0 || e.ID == m.id) && slices.Contains(e.PeerURLs, m.url) })
	}
	judge := func(list resource.EtcdList, done func([]fact.EtcdMember) bool) (bool, error) {
		if done(found.Members) {
			return true, nil
		}
		if differs := list.Differs(found.Members); differs != "" {
			return false, fmt.Errorf("%s: %s: %w", item.Step.ID(), differs, errStale)
		}
		return false, nil
	}
	var do func()
	up, all := w.Voters(0)
	switch c := item.Step.Resource.(type) {
	case resource.EtcdLearner:
		if done, err := judge(c.List, c.Done); done || err != nil {
			return err
		}
		if up < all {
			return errNot
		}
		do = func() { w.Etcd.add(c.Entry.Name, c.Entry.PeerURLs[0], true) }
	case resource.EtcdVoter:
		if done, err := judge(c.List, c.Done); done || err != nil {
			return err
		}
		i := place(c.Entry)
		if !w.memberRuns(w.Etcd.Members[i]) {
			return errNot
		}
		do = func() { w.Etcd.Members[i].learner = false }
	case resource.EtcdRemoval:
		if done, err := judge(c.List, c.Done); done || err != nil {
			return err
		}
		i := place(c.Entry)
		if up, all := w.Voters(c.Entry.ID); 2*up <= all {
			return errNot
		}
		do = func() { w.Etcd.Members = slices.Delete(slices.Clone(w.Etcd.Members), i, i+1) }
	}
	return r.script(plan.Cluster, func() error {
		do()
		if !w.quorum() {
			r.fatalf("%s loses the quorum", item.Step.ID())
		}
		w.serveMembers()
		return nil
	})
}

// The method candidates returns the hosts that can be etcd members.
func (d Draft) candidates() []string {
	var names []string
	for i := range d.Masters {
		names = append(names, fmt.Sprint("master-", i))
	}
	for i := range d.Workers {
		names = append(names, fmt.Sprint("worker-", i))
	}
	return names
}

func (d Draft) isMember(host string) bool {
	if d.Members == nil {
		return strings.HasPrefix(host, "master-")
	}
	return slices.Contains(d.Members, host)
}

// holdsEtcd reports whether an etcd health check passes. The check covers either the whole etcd
// cluster or the member on one host.
func (w *World) holdsEtcd(inv *inventory.Inventory, c resource.Check) bool {
	votes := func(host string) bool {
		i := w.Etcd.find(func(m simMember) bool { return m.host == host && !m.learner })
		return i >= 0 && w.memberRuns(w.Etcd.Members[i])
	}
	switch {
	case !w.quorum():
		return false
	case c.Host != "":
		return w.Lists(c.Host) && w.Runs(c.Host, layout.EtcdService)
	}
	for _, h := range inv.With(inventory.RoleEtcd) {
		if !votes(h.Name) {
			return false
		}
	}
	return true
}
