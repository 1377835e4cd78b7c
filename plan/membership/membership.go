// Package membership plans the addition and removal of etcd members without losing the quorum.
package membership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Host is an inventory host that is, or will be, an etcd member.
type Host struct {
	Host    string
	PeerURL string
	Wanted  bool // the host has the role `etcd`; if false, its member is removed
	Planned bool // the host is in the plan and reachable, so kinstall may change it
	LeftOut bool // -limit excludes the host
	Data    bool // the host has an etcd data directory with a member's data
	Whose   fact.EtcdData
	// Told is true if the data was read. The field Whose then holds the data's member ID and
	// cluster ID, if they could be determined.
	Told bool
	Runs bool // the host's etcd.service is running or starting
	// Elsewhere is the data directory in the host's current etcd configuration. It is set only if
	// the inventory specifies another directory.
	Elsewhere string
	Directory string // the data directory that the inventory specifies
}

// The method holds reports whether a host has the data of the etcd member m. If the host has data
// that could not be read, that data is assumed to belong to m.
func (s Host) holds(m fact.EtcdMember) bool {
	return s.Data && (!s.Told || s.Whose.MemberID == m.ID)
}

// Action is the kind of a membership change.
type Action int

// The actions.
const (
	ClearData     Action = iota // stop etcd on the host, and move aside data that belongs to another member
	RemoveMember                // remove the member from the list
	AddLearner                  // add the member to the list as a learner
	StartMember                 // start etcd on the host, with the member list that results from the earlier changes
	PromoteMember               // promote the learner to a voting member
)

// Change is one step from etcd's current member list towards the inventory's.
type Change struct {
	Action Action
	Host   string // the inventory host, or ""
	Entry  resource.EtcdEntry
	List   resource.EtcdList // the member list just before this change
	Reason resource.Reason
	// Late is true for the removal of a healthy member, which waits until no client uses the
	// member.
	Late bool
}

// Problem is a reason why the member list can't be changed.
type Problem struct {
	Host          string // "" if it concerns the whole cluster
	Summary, Hint string
	Code          string // as in plan.Problem
}

// MoveAside returns a shell command, for hints, that stops etcd and renames its data directory to
// DIRECTORY.old. If that name exists from an earlier attempt, the older directory gets a numbered
// suffix, so nothing is deleted.
func MoveAside(directory string) string {
	return fmt.Sprintf("systemctl stop etcd; mv -T --backup=numbered %[1]s %[1]s.old", directory)
}

// Plan computes the changes that make etcd's member list match the inventory. The changes run one
// at a time, in an order that always keeps a quorum. If there is no such order, Plan returns
// problems and no changes.
//
// Members that can no longer work are removed first. They still count towards the size of the
// quorum, and etcd adds no member while another member is down.
//
// Then new members join one at a time. Each is added as a learner, started, and promoted when it
// has caught up.
//
// Healthy members are removed last, because clients use them until the clients have the new list.
// The leader is removed after all other members.
//
// If an interrupted apply has added a member that has not finished joining, Plan returns only that
// member's remaining steps.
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
	at          []int // for each member in etcd's list, its index in memberHosts, or -1

	dead     []int  // members that have lost their data, as indices into found.Members
	departed []int  // members to remove that are unhealthy or learners
	leaving  []int  // members to remove that are healthy
	begun    []int  // members in etcd's list that are not yet started or not yet promoted
	joining  []int  // hosts to add to etcd's list, as indices into memberHosts
	live     []bool // whether each member is healthy, or will be once the plan has repaired it
	reasons  map[int]string

	list     resource.EtcdList
	steps    []Change
	problems []Problem
}

func (c *memberPlanner) problem(code, host, summary, hint string) {
	c.problems = append(c.problems, Problem{Code: code, Host: host, Summary: summary, Hint: hint})
}

// The method sort decides what must happen to each etcd member and each host, and fills in the
// planner's lists, such as dead and joining.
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
			c.problem("etcd-foreign-data", s.Host, fmt.Sprintf("has the data of another etcd cluster in %s: its cluster ID is %x, and this cluster's is %x", s.Directory, s.Whose.ClusterID, c.found.ClusterID),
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
	c.problem("etcd-limit", s.Host, fmt.Sprintf("%s, but -limit excludes the host", what),
		"add the host to -limit, or give the role `etcd` to exactly the hosts in etcd's member list: "+nameMembers(c.found.Members))
}

// The method unknown reports a member that matches no known host.
func (c *memberPlanner) unknown(m fact.EtcdMember) {
	name := entryOf(m).String()
	if m.Learner {
		c.problem("etcd-foreign-learner", "", fmt.Sprintf("%s is being added to etcd by someone else: it is listed as a learner, and no host in the inventory has its address", name),
			fmt.Sprintf("wait until that is done and add the host to the inventory; or, if it was abandoned, remove the learner. No data is lost, but its host must join again from the start:\n%s member remove %x", c.etcdctl, m.ID))
		return
	}
	c.problem("etcd-foreign-member", "", fmt.Sprintf("%s is an etcd member but is not in the inventory; etcd's members are %s", name, nameMembers(c.found.Members)),
		fmt.Sprintf("add its host to the inventory: with the role `etcd` it stays, and without the role kinstall removes it safely. Or check that the other members are healthy, and remove it on one of them; etcd loses its vote, and it can't rejoin with its data:\n%s member remove %x", c.etcdctl, m.ID))
}

// The method stays handles a member in etcd's list whose host keeps the etcd role. It decides
// whether the member is intact, must finish joining, or must be replaced because its data is lost.
func (c *memberPlanner) stays(i int, m fact.EtcdMember, s Host) {
	served := len(m.ClientURLs) > 0
	moved := !slices.Contains(m.PeerURLs, s.PeerURL)
	switch {
	case moved && (!s.Planned || s.holds(m)):
		c.problem("etcd-peer-url", s.Host, fmt.Sprintf("has the peer URL %s in etcd, but the inventory specifies %s", strings.Join(m.PeerURLs, ", "), s.PeerURL),
			fmt.Sprintf("revert the address. Or, once the host has the new address, update it in etcd from another member; no data is lost:\n%s member update %x --peer-urls=%s", c.etcdctl, m.ID, s.PeerURL))
	case !s.Planned:
	case s.holds(m):
		c.live[i] = m.Healthy || !s.Runs // a stopped member counts as healthy, because the plan starts it first
		if m.Learner || !served && m.Name == "" {
			c.begun = append(c.begun, i)
		}
	case s.Elsewhere != "" && !s.Data:
		c.problem("etcd-data-elsewhere", s.Host, fmt.Sprintf("has its etcd data in %s, but the inventory specifies %s", s.Elsewhere, s.Directory),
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

// The method others describes the host's etcd data, for messages. Call it if that data belongs to
// no member in etcd's member list.
func (s Host) others() string {
	if !s.Whose.Known() {
		return "data without a write-ahead log that identifies its member"
	}
	return fmt.Sprintf("the data of member %x, which is not in etcd's member list", s.Whose.MemberID)
}

// The method changes reports whether etcd's member list must change. It returns false if the list
// is correct but some members are still starting, as in a new cluster.
func (c *memberPlanner) changes() bool {
	if len(c.dead)+len(c.departed)+len(c.leaving)+len(c.joining) > 0 {
		return true
	}
	return slices.ContainsFunc(c.begun, func(i int) bool { return c.found.Members[i].Learner || c.found.Members[i].Name == "" })
}

// The method order builds the list of changes, in the order that Plan describes. It reports a
// problem if too few members are healthy to keep a quorum.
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
		why := fmt.Sprintf("; %s needed to change the member list", english.Agree(voters/2+1, "is", "are"))
		for _, i := range c.dead {
			why += fmt.Sprintf("; %s: %s", entryOf(c.found.Members[i]), c.reasons[i])
		}
		c.problem("etcd-no-quorum", "", serve+why,
			"start the members that have their data; if `data_dir` was changed, change it back; if the others are lost permanently, restore from the remaining member, which loses the writes that it has not received (docs/guides/disaster-recovery.md#quorum-is-lost)")
		return
	}
	if len(away) > 0 && len(c.joining)+len(c.dead) > 0 {
		c.problem("etcd-member-unhealthy", "", fmt.Sprintf("%s is unhealthy; etcd adds a member only while all other members are healthy", strings.Join(away, ", ")),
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
	for _, i := range c.begun { // finish voting members before learners, because the quorum already counts voting members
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
			c.problem("etcd-removal-loses-quorum", "", fmt.Sprintf("%s can't be removed from etcd: of the %s, %d would be healthy, and %s needed; %s", entryOf(c.found.Members[i]), english.Count(voters, "remaining member"), max(live, 0), english.Agree(voters/2+1, "is", "are"), serve),
				"repair the other members first, or keep the role `etcd` on more healthy hosts")
			return
		}
		c.remove(i, resource.Reason{Cause: resource.Intent, Text: "removed from the inventory"}, true)
	}
}

// The method leads returns 1 for the leader and 0 for other members.
func (c *memberPlanner) leads(i int) int {
	if c.found.Members[i].ID == c.found.Leader {
		return 1
	}
	return 0
}

// position returns a member's index in c.list, which includes the changes planned so far.
func (c *memberPlanner) position(id uint64) int {
	return slices.IndexFunc(c.list, func(e resource.EtcdEntry) bool { return e.ID == id })
}

func (c *memberPlanner) step(s Change) {
	s.List = slices.Clone(c.list)
	c.steps = append(c.steps, s)
}

// The method clear adds a ClearData change for a joining host, if the host has old data or a
// running etcd. The change stops etcd and moves the old data aside.
func (c *memberPlanner) clear(s Host) {
	text := "etcd is running without data"
	if s.Data {
		text = "it is " + s.others()
	}
	if s.Data || s.Runs {
		c.step(Change{Action: ClearData, Host: s.Host, Reason: resource.Reason{Cause: resource.Follows, Text: text}})
	}
}

// The method join adds the changes that a host still needs to become a voting member: add as a
// learner, start, and promote. If entry.ID is 0, the host is not yet in etcd's member list.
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

// nameMembers returns a sorted, comma-separated list of etcd members. A member that has no name yet
// is shown by its address.
func nameMembers(members []fact.EtcdMember) string {
	var names []string
	for _, m := range members {
		names = append(names, entryOf(m).String())
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
