package resource

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Link is a network interface that a program of the plan makes. It is part of
// the plan only to be deleted when it leaves it: those programs leave theirs
// behind.
type Link struct{ Name string }

func (l Link) ID() ID { return NewID(KindLink, l.Name) }

func (l Link) Queries() []fact.Query { return nil }

func (l Link) Diff(fact.Set) (Change, error) {
	return Change{Action: NoOp, Record: fact.Record{Digest: "made by its program"}}, nil
}

// PodMTU is the MTU of a bridge and of all pods' interfaces on it. The CNI
// configuration says it for pods to come; this is about those that run, which
// need not be made anew.
type PodMTU struct {
	Bridge string // "cni0"
	MTU    int
}

func (m PodMTU) ID() ID { return NewID(KindPodMTU, m.Bridge) }

// Queries are none: a host's interfaces are always learnt.
func (m PodMTU) Queries() []fact.Query { return nil }

// found is the MTU of the bridge and of each port; nothing if there is none.
func (m PodMTU) found(facts fact.Set) []int {
	var mtu []int
	for name, link := range facts.Host.Links {
		if name == m.Bridge || link.Master == m.Bridge {
			mtu = append(mtu, link.MTU)
		}
	}
	return mtu
}

func (m PodMTU) Diff(facts fact.Set) (Change, error) {
	wanted := strconv.Itoa(m.MTU)
	change := Change{Action: NoOp, Record: fact.Record{Digest: wanted}}
	ports := m.found(facts)
	others := map[int]int{} // how many have which MTU
	for _, mtu := range ports {
		if mtu != m.MTU {
			others[mtu]++
		}
	}
	if len(others) == 0 {
		return change, nil
	}
	var found []string
	for _, mtu := range slices.Sorted(maps.Keys(others)) {
		found = append(found, fmt.Sprintf("%d (%d of %d)", mtu, others[mtu], len(ports)))
	}
	change.Action = Update
	change.Fields = []Field{{Name: "mtu", Before: strings.Join(found, ", "), After: wanted}}
	change.compareRecord(facts, m.ID(), wanted)
	return change, nil
}

// Grows reports whether a running pod's interface has less than wanted.
func (m PodMTU) Grows(facts fact.Set) bool {
	return slices.ContainsFunc(m.found(facts), func(mtu int) bool { return mtu < m.MTU })
}
