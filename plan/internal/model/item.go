package model

import (
	"iter"
	"slices"
	"sort"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/membership"
	"github.com/kinstall/kinstall/plan/resource"
)

// Control-plane nodes record every host that kinstall has configured, so a host that was removed
// from the inventory is still known. Its removal is planned like any other change:
//
//   1. Its node is cordoned and drained. Until then, other hosts keep the routes, peers and
//      flows to its pods.
//   2. It is removed from the other hosts' load balancers, API servers and /etc/hosts.
//   3. Its services and containers are stopped and its files are deleted. Data is kept.
//   4. The Node object and the host's record are deleted.
//
// kinstall does not contact a permanently lost host (Plan.Forget), so only step 4 applies.

// Departure is a host that is being removed from the cluster.
type Departure struct {
	Name string
	fact.HostRecord
	Forgotten bool // permanently lost, so kinstall does not contact it
	// Block is the host's block in the inventory. It is set only if the host is reset while the
	// inventory still lists it.
	Block   *inventory.Host
	Unknown bool // no control-plane node has a record of the host
}

// IsLeaving reports whether a host is in the list of hosts that are being removed.
func IsLeaving(leaving []Departure, host string) bool {
	return slices.ContainsFunc(leaving, func(l Departure) bool { return l.Name == host })
}

// Item is a step together with its planned change. Callers may assign new values to the fields of
// Step and Change. They must not modify the data that a slice or pointer field refers to, because
// the compiled plan shares that data.
type Item struct {
	Step   *Step
	Change *resource.Change
}

// Orphans returns a deletion for each resource in a host's state file that the predicate "gone"
// selects. Services are listed first. The deletions have no dependencies yet, because package order
// adds them later.
func Orphans(host string, state fact.State, gone func(resource.ID) bool) []Item {
	var ids []string
	for id := range state.Resources {
		if gone(resource.ID(id)) {
			ids = append(ids, id)
		}
	}
	sort.Slice(ids, func(i, j int) bool {
		a, b := Describe(resource.ID(ids[i])).Program(), Describe(resource.ID(ids[j])).Program()
		if a != b {
			return a
		}
		return ids[i] < ids[j]
	})
	var items []Item
	for _, id := range ids {
		orphan := resource.Orphan{Was: resource.ID(id), Record: *state.Resources[id]}
		change, _ := orphan.Diff(fact.Set{}) // an orphan's Diff reads no facts and can't fail
		items = append(items, Item{&Step{Host: host, Resource: orphan}, &change})
	}
	return items
}

// MemberChange returns the planned membership change with this action and host, or nil.
func MemberChange(changes []membership.Change, action membership.Action, host string) *membership.Change {
	for i := range changes {
		if c := &changes[i]; c.Action == action && c.Host == host {
			return c
		}
	}
	return nil
}

// RemovesLate reports whether the removal of an etcd member waits until no client uses the member.
// That is the case for a healthy member.
func RemovesLate(changes []membership.Change, r resource.EtcdRemoval) bool {
	return slices.ContainsFunc(changes, func(c membership.Change) bool { return c.Late && c.Entry.ID == r.Entry.ID })
}

// RemovesOldCA reports whether a resource is a CA in the last stage of its rotation, which deletes
// the old CA.
func RemovesOldCA(r resource.Resource) bool {
	ca, ok := r.(resource.Authority)
	return ok && ca.Stage == resource.StageForget
}

// StepsOf returns the step IDs of the items that satisfy a predicate.
func StepsOf(items []Item, are func(Item) bool) []StepID {
	var ids []StepID
	for _, item := range items {
		if are(item) {
			ids = append(ids, item.Step.ID())
		}
	}
	return ids
}

// APIServerGates returns the IDs of the API servers' health checks.
func APIServerGates(items []Item) []StepID {
	return StepsOf(items, func(item Item) bool {
		gate, is := item.Step.Resource.(resource.Gate)
		return is && gate.Kind == resource.CheckAPIServer
	})
}

// IsPKICopy reports whether an item copies the pki directory to a control-plane node.
func IsPKICopy(item Item) bool {
	_, ok := item.Step.Resource.(resource.PKICopy)
	return ok
}

// ItemsByID indexes items by their step's ID.
func ItemsByID(items []Item) map[StepID]*Item {
	byID := make(map[StepID]*Item, len(items))
	for i := range items {
		byID[items[i].Step.ID()] = &items[i]
	}
	return byID
}

// DropIns maps the step of each unit to the steps that delete its obsolete systemd drop-ins. Units
// that are themselves deleted are omitted. systemd applies a drop-in as long as the file exists, so
// the file must be deleted during the unit's rolling update or before the unit starts.
func DropIns(items []Item) map[StepID][]StepID {
	found := map[StepID][]StepID{}
	isOrphan := func(item Item) bool {
		_, ok := item.Step.Resource.(resource.Orphan)
		return ok
	}
	if !slices.ContainsFunc(items, isOrphan) {
		return found
	}
	units := map[StepID]bool{}
	for i := range items {
		if _, ok := items[i].Step.Resource.(resource.Unit); ok {
			units[items[i].Step.ID()] = true
		}
	}
	for _, item := range items {
		orphan, ok := item.Step.Resource.(resource.Orphan)
		if !ok {
			continue
		}
		if owner := NewStepID(item.Step.Host, layout.UnitOfDropIn(orphan.Was)); units[owner] {
			found[owner] = append(found[owner], item.Step.ID())
		}
	}
	return found
}

// ChangesOf returns the items that change a resource of type R, with that resource.
func ChangesOf[R resource.Resource](items []Item) iter.Seq2[Item, R] {
	return func(yield func(Item, R) bool) {
		for _, item := range items {
			if r, ok := item.Step.Resource.(R); ok && item.Change.Changes() && !yield(item, r) {
				return
			}
		}
	}
}
