// Package membership plans the addition and removal of etcd members without losing the quorum.
package membership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Host is an inventory host that is, or will be, an etcd member.
type Host struct {
	Host    string
	PeerURL string
	Wanted  bool // it has the role `etcd`; otherwise its member is removed
	Planned bool // it is in the plan and reachable, so it may be changed
	LeftOut bool // -limit excludes it
	Data    bool // it has a member's data
	Whose   fact.EtcdData
	Told    bool // the Whose field was read from the data; the data may still name no member
	Runs    bool // its etcd.service is running or starting
	// Elsewhere is the data directory that its etcd was last configured with, if that differs from
	// the inventory's.
	Elsewhere string
	Directory string // where its data is, or will be, stored
}

// holds reports whether a host has a member's data. Data that could not be read is assumed to
// belong to the member that is listed for the host.
func (s Host) holds(m fact.EtcdMember) bool {
	return s.Data && (!s.Told || s.Whose.MemberID == m.ID)
}

// Action is the kind of a membership change.
type Action int

// The actions.
const (
	ClearData     Action = iota // stop the unit and move another member's data aside
	RemoveMember                // remove the member from the list
	AddLearner                  // add the member to the list as a learner
	StartMember                 // start the member's unit with the member list as it is at that point
	PromoteMember               // promote the learner to a voting member
)

// Change is one step from etcd's current member list towards the inventory's.
type Change struct {
	Action Action
	Host   string // the inventory host, or ""
	Entry  resource.EtcdEntry
	List   resource.EtcdList // the member list just before this change
	Reason resource.Reason
	// Late is true if the change waits until no client needs the member any more.
	Late bool
}

// Problem is a reason why the member list can't be changed.
type Problem struct {
	Host          string // "" if it concerns the whole cluster
	Summary, Hint string
}

// MoveAside returns the command, for hints, that takes a member's data directory out of use.
// It deletes nothing, and never moves the data into the directory of an earlier attempt.
func MoveAside(directory string) string {
	return fmt.Sprintf("systemctl stop etcd; mv -T --backup=numbered %[1]s %[1]s.old", directory)
}

// Plan computes the changes that make etcd's member list match the inventory, one at a time and in
// an order that always keeps a quorum. If that is impossible, it returns problems and no changes.
//
// Members that can no longer work are removed first: each counts towards the quorum size, and etcd
// adds no member while another member is down. Then new members join one at a time: each is added
// as a learner, started, and promoted when it has caught up. Healthy members are removed last,
// because clients rely on them until the clients have the new list. The leader is removed after all
// other members.
//
// A member that is listed but has not finished joining continues from its current state, so an
// interrupted apply resumes.
func Plan(memberHosts []Host, found fact.EtcdMembers, etcdctl string) ([]Change, []Problem) {
	c := memberPlanner{etcdctl: etcdctl, found: found, memberHosts: memberHosts, at: hostsOf(memberHosts, found)}
	c.sort()
	if len(c.problems) > 0 || !c.changes() {
		return nil, c.problems
	}
	c.order()
	if len(c.problems) > 0 {
		return nil, c.problems
	}
	return c.steps, nil
}

// hostsOf finds the host of each member in etcd's list. The result holds indexes into memberHosts,
// with -1 for a member that has no host. A host is matched first by the member's data, then by its
// peer URL, and then by its name.
func hostsOf(memberHosts []Host, found fact.EtcdMembers) []int {
	at := make([]int, len(found.Members))
	for i := range at {
		at[i] = -1
	}
	for _, fits := range []func(Host, fact.EtcdMember) bool{
		func(s Host, m fact.EtcdMember) bool {
			return s.Whose.Known() && s.Whose.MemberID == m.ID && s.Whose.ClusterID == found.ClusterID
		},
		func(s Host, m fact.EtcdMember) bool { return slices.Contains(m.PeerURLs, s.PeerURL) },
		func(s Host, m fact.EtcdMember) bool { return s.Host == m.Name },
	} {
		for i, m := range found.Members {
			for j, s := range memberHosts {
				if at[i] < 0 && !slices.Contains(at, j) && fits(s, m) {
					at[i] = j
				}
			}
		}
	}
	return at
}

// memberPlanner holds the working state of Plan.
type memberPlanner struct {
	etcdctl     string // the etcdctl command line, for hints
	found       fact.EtcdMembers
	memberHosts []Host
	at          []int // the host of each listed member, -1 for none

	dead     []int  // members that have lost their data, by index in the list
	departed []int  // members to remove that are unhealthy or learners
	leaving  []int  // members to remove that are healthy
	begun    []int  // members that are listed but not started or not promoted
	joining  []int  // hosts that are not listed
	live     []bool // whether each member is healthy, or will be once the plan has repaired it
	reasons  map[int]string

	list     resource.EtcdList
	steps    []Change
	problems []Problem
}

func (c *memberPlanner) problem(host, summary, hint string) {
	c.problems = append(c.problems, Problem{host, summary, hint})
}

// sort classifies each member and host.
func (c *memberPlanner) sort() {
	c.reasons = map[int]string{}
	c.live = make([]bool, len(c.found.Members))
	for i, m := range c.found.Members {
		c.list = append(c.list, entryOf(m))
		c.live[i] = m.Healthy
		if c.at[i] < 0 {
			c.unknown(m)
			continue
		}
		s := c.memberHosts[c.at[i]]
		switch {
		case !s.Wanted && s.LeftOut:
			c.leftOut(s, "is being removed from etcd")
		case !s.Wanted && (!m.Healthy || m.Learner):
			c.departed = append(c.departed, i)
		case !s.Wanted:
			c.leaving = append(c.leaving, i)
		default:
			c.stays(i, m, s)
		}
	}
	for j, s := range c.memberHosts {
		switch {
		case !s.Wanted:
		case s.Whose.Known() && c.found.ClusterID != 0 && s.Whose.ClusterID != c.found.ClusterID:
			c.problem(s.Host, fmt.Sprintf("has the data of another etcd cluster in %s: its cluster ID is %x, and this cluster's is %x", s.Directory, s.Whose.ClusterID, c.found.ClusterID),
				"check that this is the right machine, and that the other cluster is no longer in use: it loses this member. Then move the data aside on the host, and plan again:\n"+MoveAside(s.Directory))
		case slices.Contains(c.at, j):
		case s.LeftOut:
			c.leftOut(s, "is being added to etcd")
		case s.Planned:
			c.joining = append(c.joining, j)
		}
	}
}

func (c *memberPlanner) leftOut(s Host, what string) {
	c.problem(s.Host, fmt.Sprintf("%s, but -limit excludes the host", what),
		"add the host to -limit, or give the role `etcd` to exactly the hosts in etcd's member list: "+nameMembers(c.found.Members))
}

// unknown reports a member that matches no known host.
func (c *memberPlanner) unknown(m fact.EtcdMember) {
	name := entryOf(m).String()
	if m.Learner {
		c.problem("", fmt.Sprintf("%s is being added to etcd by someone else: it is listed as a learner, and no host in the inventory has its address", name),
			fmt.Sprintf("wait until that is done and add the host to the inventory; or, if it was abandoned, remove the learner. No data is lost, but its host must join again from the start:\n%s member remove %x", c.etcdctl, m.ID))
		return
	}
	c.problem("", fmt.Sprintf("%s is an etcd member but is not in the inventory; etcd's members are %s", name, nameMembers(c.found.Members)),
		fmt.Sprintf("add its host to the inventory: with the role `etcd` it stays, and without the role kinstall removes it safely. Or check that the other members are healthy, and remove it on one of them; etcd loses its vote, and it can't rejoin with its data:\n%s member remove %x", c.etcdctl, m.ID))
}

// stays classifies a listed member whose host has the etcd role.
func (c *memberPlanner) stays(i int, m fact.EtcdMember, s Host) {
	served := len(m.ClientURLs) > 0
	moved := !slices.Contains(m.PeerURLs, s.PeerURL)
	switch {
	case moved && (!s.Planned || s.holds(m)):
		c.problem(s.Host, fmt.Sprintf("has the peer URL %s in etcd, but the inventory specifies %s", strings.Join(m.PeerURLs, ", "), s.PeerURL),
			fmt.Sprintf("revert the address. Or, once the host has the new address, update it in etcd from another member; no data is lost:\n%s member update %x --peer-urls=%s", c.etcdctl, m.ID, s.PeerURL))
	case !s.Planned:
	case s.holds(m):
		c.live[i] = m.Healthy || !s.Runs // a stopped member is started first
		if m.Learner || !served && m.Name == "" {
			c.begun = append(c.begun, i)
		}
	case s.Elsewhere != "" && !s.Data:
		c.problem(s.Host, fmt.Sprintf("has its etcd data in %s, but the inventory specifies %s", s.Elsewhere, s.Directory),
			"change `data_dir` back; or move the data while etcd is stopped, one member at a time, before you plan again")
	case served || moved:
		c.dead, c.live[i] = append(c.dead, i), false
		c.reasons[i] = "its data is lost: " + s.Directory + " is missing"
		if s.Data {
			c.reasons[i] = "its data is lost: " + s.Directory + " is " + s.others()
		}
	default:
		c.begun, c.live[i] = append(c.begun, i), false
	}
}

// others describes which member a host's data belongs to.
func (s Host) others() string {
	if !s.Whose.Known() {
		return "data without a write-ahead log that identifies its member"
	}
	return fmt.Sprintf("the data of member %x, which is not in etcd's member list", s.Whose.MemberID)
}

// changes reports whether the member list must change. If it is already correct and some members
// have not started yet, etcd is bootstrapping and nothing needs to change.
func (c *memberPlanner) changes() bool {
	if len(c.dead)+len(c.departed)+len(c.leaving)+len(c.joining) > 0 {
		return true
	}
	return slices.ContainsFunc(c.begun, func(i int) bool { return c.found.Members[i].Learner || c.found.Members[i].Name == "" })
}

// order creates the changes in a safe order.
func (c *memberPlanner) order() {
	voters, live := 0, 0
	var away []string
	gone := func(i int) bool { return slices.Contains(c.dead, i) || slices.Contains(c.departed, i) }
	for i, m := range c.found.Members {
		if m.Learner {
			continue
		}
		voters++
		switch {
		case c.live[i]:
			live++
		case !gone(i) && !slices.Contains(c.begun, i):
			away = append(away, entryOf(m).String())
		}
	}
	serve := fmt.Sprintf("%d of %d etcd members are healthy", live, voters)
	if !c.found.Quorum || 2*live <= voters {
		why := fmt.Sprintf("; %d are needed to change the member list", voters/2+1)
		for _, i := range c.dead {
			why += fmt.Sprintf("; %s: %s", entryOf(c.found.Members[i]), c.reasons[i])
		}
		c.problem("", serve+why,
			"start the members that have their data; if `data_dir` was changed, change it back; if the others are lost permanently, restore from the remaining member, which loses the writes that it has not received (docs/guides/disaster-recovery.md#quorum-is-lost)")
		return
	}
	if len(away) > 0 && len(c.joining)+len(c.dead) > 0 {
		c.problem("", fmt.Sprintf("%s is unhealthy; etcd adds a member only while all other members are healthy", strings.Join(away, ", ")),
			"repair it first; or, if it is permanently lost, give its role `etcd` to another host")
		return
	}

	for _, i := range c.dead {
		c.clear(c.memberHosts[c.at[i]])
	}
	for _, i := range slices.Concat(c.dead, c.departed) {
		reason := resource.Reason{Cause: resource.Drift, Text: c.reasons[i]}
		if slices.Contains(c.departed, i) {
			reason = resource.Reason{Cause: resource.Intent, Text: "removed from the inventory, and does not answer"}
		}
		c.remove(i, reason, false)
		if !c.found.Members[i].Learner {
			voters--
		}
	}
	for _, i := range c.begun { // voting members first, because the quorum counts them
		if !c.found.Members[i].Learner {
			c.join(c.memberHosts[c.at[i]], c.list[c.position(c.found.Members[i].ID)])
			live++
		}
	}
	for _, i := range c.begun {
		if c.found.Members[i].Learner {
			c.join(c.memberHosts[c.at[i]], c.list[c.position(c.found.Members[i].ID)])
			voters, live = voters+1, live+1
		}
	}
	joining := slices.Clone(c.joining)
	for _, i := range c.dead {
		joining = append(joining, c.at[i])
	}
	slices.Sort(joining)
	for _, j := range joining {
		fresh := resource.EtcdEntry{}
		if i := slices.Index(c.at, j); i >= 0 {
			fresh.Replaces = c.found.Members[i].ID
		}
		c.join(c.memberHosts[j], fresh)
		voters, live = voters+1, live+1
	}

	slices.SortStableFunc(c.leaving, func(a, b int) int { return c.leads(a) - c.leads(b) })
	for _, i := range c.leaving {
		voters, live = voters-1, live-1
		if 2*live <= voters {
			c.problem("", fmt.Sprintf("%s can't be removed from etcd: of the %d remaining members, %d would be healthy, and %d are needed; %s", entryOf(c.found.Members[i]), voters, max(live, 0), voters/2+1, serve),
				"repair the other members first, or keep the role `etcd` on more healthy hosts")
			return
		}
		c.remove(i, resource.Reason{Cause: resource.Intent, Text: "removed from the inventory"}, true)
	}
}

// leads returns 1 for the leader and 0 for other members.
func (c *memberPlanner) leads(i int) int {
	if c.found.Members[i].ID == c.found.Leader {
		return 1
	}
	return 0
}

// position returns a member's index in the list after the changes so far.
func (c *memberPlanner) position(id uint64) int {
	return slices.IndexFunc(c.list, func(e resource.EtcdEntry) bool { return e.ID == id })
}

func (c *memberPlanner) step(s Change) {
	s.List = slices.Clone(c.list)
	c.steps = append(c.steps, s)
}

// clear moves another member's data aside on a joining host, and stops any etcd process that could
// still use the data.
func (c *memberPlanner) clear(s Host) {
	text := "etcd is running without data"
	if s.Data {
		text = "it is " + s.others()
	}
	if s.Data || s.Runs {
		c.step(Change{Action: ClearData, Host: s.Host, Reason: resource.Reason{Cause: resource.Follows, Text: text}})
	}
}

// join adds the remaining steps for a joining member. An entry without an ID is not listed yet.
func (c *memberPlanner) join(s Host, entry resource.EtcdEntry) {
	listed := c.position(entry.ID)
	fresh := entry.ID == 0
	i := slices.IndexFunc(c.found.Members, func(m fact.EtcdMember) bool { return !fresh && m.ID == entry.ID })
	begun := i >= 0 && s.holds(c.found.Members[i])
	dead := slices.ContainsFunc(c.steps, func(done Change) bool { return done.Action == ClearData && done.Host == s.Host })
	if !begun && !dead {
		c.clear(s)
	}
	if fresh {
		entry = resource.EtcdEntry{Name: s.Host, PeerURLs: []string{s.PeerURL}, Replaces: entry.Replaces}
		c.step(Change{Action: AddLearner, Host: s.Host, Entry: entry})
		entry.Learner = true
		listed = len(c.list)
		c.list = append(c.list, entry)
	}
	entry.Name = s.Host // a member that has not started has no name in the list
	c.list[listed].Name = s.Host
	if !begun {
		c.step(Change{Action: StartMember, Host: s.Host, Entry: entry})
	}
	if entry.Learner {
		c.step(Change{Action: PromoteMember, Host: s.Host, Entry: entry})
		c.list[listed].Learner = false
	}
}

func (c *memberPlanner) remove(i int, reason resource.Reason, late bool) {
	m := c.found.Members[i]
	change := Change{Action: RemoveMember, Entry: entryOf(m), Reason: reason, Late: late}
	if c.at[i] >= 0 {
		change.Host = c.memberHosts[c.at[i]].Host
	}
	c.step(change)
	at := c.position(m.ID)
	c.list = slices.Delete(slices.Clone(c.list), at, at+1)
}

func entryOf(m fact.EtcdMember) resource.EtcdEntry {
	return resource.EtcdEntry{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.Learner}
}

// nameMembers lists members by name, or by address where they have none yet.
func nameMembers(members []fact.EtcdMember) string {
	var names []string
	for _, m := range members {
		names = append(names, entryOf(m).String())
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
