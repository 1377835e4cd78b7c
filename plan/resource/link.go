package resource

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Link is a network interface that a network daemon creates. The daemon never removes the
// interface, so kinstall deletes it when the plan no longer has the Link.
type Link struct{ Name string }

func (l Link) ID() ID { return NewID(KindLink, l.Name) }

func (l Link) Queries() []fact.Query { return nil }

func (l Link) Diff(fact.Set) (Change, error) {
	return Change{Action: NoOp, Record: fact.Record{Digest: "made by its program"}}, nil
}

// PodMTU is the MTU of a bridge and of all pod interfaces attached to it. The CNI configuration
// sets the MTU for new pods. PodMTU updates running pods, so that they need no restart.
type PodMTU struct {
	Bridge string // "cni0"
	MTU    int
}

func (m PodMTU) ID() ID { return NewID(KindPodMTU, m.Bridge) }

// Queries returns no queries, because kinstall always collects the network interfaces of every
// host.
func (m PodMTU) Queries() []fact.Query { return nil }

// The method found returns the MTUs of the bridge and its ports, or nil if the bridge does not
// exist.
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
	others := map[int]int{} // maps each wrong MTU to the number of interfaces that have it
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

// Grows reports whether the bridge or a running pod's interface has a lower MTU than desired.
func (m PodMTU) Grows(facts fact.Set) bool {
	return slices.ContainsFunc(m.found(facts), func(mtu int) bool { return mtu < m.MTU })
}
