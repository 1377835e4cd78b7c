package resource

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// EtcdEntry describes an etcd member that the plan expects in etcd's member list when a membership
// change starts.
type EtcdEntry struct {
	// ID is etcd's ID of the member. It is 0 if an earlier step of the same plan adds the member,
	// because etcd assigns the ID only then.
	ID       uint64
	Name     string
	PeerURLs []string
	Learner  bool
	// Replaces is the ID of an old member with the same peer URLs, which an earlier step of the
	// same plan removes. It is 0 if there is no such member.
	Replaces uint64
}

// IsOf reports whether e describes the etcd member m. The peer URLs must be equal, and so must the
// IDs. If e has no ID yet, any ID matches except that of the member that e replaces.
func (e EtcdEntry) IsOf(m fact.EtcdMember) bool {
	return (e.ID == m.ID || e.ID == 0 && m.ID != e.Replaces) &&
		slices.Equal(slices.Sorted(slices.Values(e.PeerURLs)), slices.Sorted(slices.Values(m.PeerURLs)))
}

// String returns the member's name, or its peer URLs if it has no name yet.
func (e EtcdEntry) String() string {
	if e.Name == "" {
		return strings.Join(e.PeerURLs, ", ")
	}
	return e.Name
}

// EtcdList is the member list that is expected just before a membership change.
type EtcdList []EtcdEntry

// Differs describes how the observed member list differs from the planned list, or returns "" if
// they match. It ignores names, because a member has no name until it starts.
func (l EtcdList) Differs(found []fact.EtcdMember) string {
	var extra, missing []string
	left := slices.Clone(found)
	for _, e := range l {
		i := slices.IndexFunc(left, e.IsOf)
		switch {
		case i < 0:
			missing = append(missing, e.String())
			continue
		case e.Learner && !left[i].Learner:
			return e.String() + " is a voting member already"
		case !e.Learner && left[i].Learner:
			return e.String() + " is a learner"
		}
		left = slices.Delete(left, i, i+1)
	}
	for _, m := range left {
		extra = append(extra, EtcdEntry{Name: m.Name, PeerURLs: m.PeerURLs}.String())
	}
	var parts []string
	if len(extra) > 0 {
		parts = append(parts, strings.Join(extra, ", ")+" was added")
	}
	if len(missing) > 0 {
		parts = append(parts, strings.Join(missing, ", ")+" is gone")
	}
	return strings.Join(parts, "; ")
}

// EtcdLearner adds a member to etcd as a non-voting learner. EtcdVoter promotes it later.
type EtcdLearner struct {
	Entry EtcdEntry // the new member; its ID is 0, because etcd has not assigned one yet
	List  EtcdList
}

func (l EtcdLearner) ID() ID { return NewID(KindEtcdLearner, l.Entry.Name) }

func (l EtcdLearner) Queries() []fact.Query { return []fact.Query{{Kind: fact.KindEtcdMembers}} }

// Done reports whether the member is listed, as a learner or as a voting member.
func (l EtcdLearner) Done(found []fact.EtcdMember) bool {
	return slices.ContainsFunc(found, l.Entry.IsOf)
}

func (l EtcdLearner) Diff(facts fact.Set) (Change, error) {
	change := Change{Action: Create, Fields: []Field{{Name: "peer", After: strings.Join(l.Entry.PeerURLs, ", ")}}}
	change.because(Intent, "joins etcd as a non-voting learner until it has caught up")
	return judgeMember(facts, change, l.Done)
}

// EtcdVoter promotes a learner to a voting member after it has caught up with the leader.
type EtcdVoter struct {
	Entry EtcdEntry // the learner; its ID is 0 if an earlier step of the same plan adds it
	List  EtcdList
}

func (v EtcdVoter) ID() ID { return NewID(KindEtcdVoter, v.Entry.Name) }

func (v EtcdVoter) Queries() []fact.Query { return []fact.Query{{Kind: fact.KindEtcdMembers}} }

// Done reports whether the member is listed as a voting member.
func (v EtcdVoter) Done(found []fact.EtcdMember) bool {
	i := slices.IndexFunc(found, v.Entry.IsOf)
	return i >= 0 && !found[i].Learner
}

func (v EtcdVoter) Diff(facts fact.Set) (Change, error) {
	change := Change{Action: Update}
	change.because(Intent, "is promoted to a voting member when it has caught up")
	return judgeMember(facts, change, v.Done)
}

// EtcdRemoval removes a member from etcd.
type EtcdRemoval struct {
	Entry  EtcdEntry
	Reason Reason
	List   EtcdList
}

// ID has the form "etcd-member:wudang/8e9e05c52164694d". The last part is etcd's member ID, as
// etcdctl prints it. The name alone is not unique, because a new member may join under the same
// name.
func (r EtcdRemoval) ID() ID {
	return NewID(KindEtcdMember, fmt.Sprintf("%s/%x", r.Entry, r.Entry.ID))
}

func (r EtcdRemoval) Queries() []fact.Query { return []fact.Query{{Kind: fact.KindEtcdMembers}} }

// Done reports whether the member is not listed any more.
func (r EtcdRemoval) Done(found []fact.EtcdMember) bool {
	return !slices.ContainsFunc(found, func(m fact.EtcdMember) bool { return m.ID == r.Entry.ID })
}

func (r EtcdRemoval) Diff(facts fact.Set) (Change, error) {
	return judgeMember(facts, Change{Action: Delete, Reasons: []Reason{r.Reason}}, r.Done)
}

// judgeMember returns the given Change, or a no-op if etcd's member list shows that the change is
// already made. If etcd is unreachable, the change is deferred.
func judgeMember(facts fact.Set, change Change, done func([]fact.EtcdMember) bool) (Change, error) {
	found, err := facts.EtcdMembers()
	switch {
	case errors.Is(err, fact.ErrNotObserved):
		change.Action = Deferred
		change.because(Unknown, "etcd does not answer yet")
	case err != nil:
		return Change{}, err
	case done(found.Members):
		return Change{Action: NoOp}, nil
	}
	return change, nil
}

// EtcdData renames the data directory of a removed etcd member, so that the host can join etcd
// again as a new member. If a renamed directory from an earlier removal exists, it is deleted.
type EtcdData struct {
	Directory string // "/var/lib/etcd/member"
	Unit      string // etcd's unit, which is stopped first because it may still be using the data
	Reason    Reason
}

// Aside returns the path that the data is moved to.
func (d EtcdData) Aside() string { return d.Directory + ".removed" }

func (d EtcdData) ID() ID { return NewID(KindEtcdData, d.Directory) }

func (d EtcdData) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindFile, Name: d.Directory}, {Kind: fact.KindUnit, Name: d.Unit}}
}

func (d EtcdData) Diff(facts fact.Set) (Change, error) {
	found, err := facts.File(d.Directory)
	if err != nil {
		return Change{}, err
	}
	unit, err := facts.Unit(d.Unit)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: Update, Reasons: []Reason{d.Reason}}
	if found.Exists {
		change.Fields = append(change.Fields, Field{Name: "moved", Before: d.Directory, After: d.Aside()})
	}
	if unit.LoadState != "not-found" && unit.ActiveState != "inactive" && unit.ActiveState != "" {
		change.Fields = append(change.Fields, Field{Name: d.Unit, Before: unit.ActiveState, After: "inactive"})
	}
	if len(change.Fields) == 0 {
		return Change{Action: NoOp}, nil
	}
	return change, nil
}
