package preflight

import (
	"fmt"
	"net/netip"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// SourceTest finds out whether the network between two hosts drops packets from a pod's address.
// Most clouds do, and only a pod network with tunnels works there.
type SourceTest struct {
	From, To                    string
	FromAddress, ToAddress, Pod netip.Addr
	Unknown                     string // why the test has no result
}

// maxSourceTests limits the hosts that are tested. Hosts of one provider behave alike.
const maxSourceTests = 32

// SourceRing makes each of the first hosts send to the next one. Only the fields From, FromAddress
// and Pod of the argument need to be set.
func SourceRing(senders []SourceTest) []SourceTest {
	if len(senders) < 2 {
		return nil
	}
	ring := senders[:min(len(senders), maxSourceTests)]
	for i := range ring {
		next := ring[(i+1)%len(ring)]
		ring[i].To, ring[i].ToAddress = next.From, next.FromAddress
	}
	return ring
}

// SourceTests returns the tests between the hosts that are not installed yet. A single new host sends
// to an installed one.
func SourceTests(p *model.Index, observed model.Observed) []SourceTest {
	if !p.Inventory.Network.Direct() {
		return nil
	}
	var senders, installed []SourceTest
	for _, name := range p.Hosts() {
		row, _ := p.AddressRow(name)
		subnet, err := netip.ParsePrefix(row.PodSubnet)
		host, _ := p.Host(name)
		facts := observed.Hosts[name].Facts.Host
		if err != nil || !host.Address.Is4() || !subnet.Addr().Is4() || facts.Holders[host.Address.String()] == "" {
			continue
		}
		if test := (SourceTest{From: name, FromAddress: host.Address, Pod: subnet.Addr().Next().Next()}); len(facts.State.Resources) == 0 {
			senders = append(senders, test)
		} else {
			installed = append(installed, test)
		}
	}
	if len(senders) == 1 && len(installed) > 0 {
		return SourceRing(append(senders, installed[0]))[:1]
	}
	return SourceRing(senders)
}

const droppedSource, unknownSource = "dropped-source", "unknown-source"

// RecordDropped stores that the test's packets were dropped, or why that is unknown.
func (t SourceTest) RecordDropped(observed model.Observed) {
	if t.Unknown != "" {
		observed.Hosts[t.From].Facts.Put(fact.Key{Kind: fact.KindCondition, Name: unknownSource}, []string{t.Unknown})
		return
	}
	observed.Hosts[t.From].Facts.Put(fact.Key{Kind: fact.KindCondition, Name: droppedSource}, []string{t.To})
}

func checkSource(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if _, err := o.Facts.Condition(droppedSource); err != nil {
		return nil
	}
	return []model.Problem{{Code: "pod-addresses-dropped", Host: host.Name, Summary: fmt.Sprintf("the network drops its packets from pod addresses, so network %q can't work", inv.Network.Kind),
		Hint: fmt.Sprintf("use network \"flannel\" with backend = \"vxlan\". Or allow %s as a source in your cloud: turn off its source check, and update the security group", inv.Cluster.PodCIDR)}}
}
