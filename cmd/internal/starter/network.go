package starter

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

const (
	ethernetMTU   = 1500
	vxlanOverhead = 50
	safeMTU       = 1280 // of pods; with VXLAN, it also fits through WireGuard and IPsec
)

// network is a range of addresses that something uses. For the cluster's own networks, why says why
// they differ from the default, if they do.
type network struct {
	netip.Prefix
	why string
}

func (p *Proposal) chooseNetworks() error {
	p.tunnels, p.mtu = "", ethernetMTU
	var used []network
	for _, m := range p.machines {
		facts := m.facts()
		texts := slices.Clone(facts.Networks)
		for _, route := range facts.Routes {
			texts = append(texts, route.Destination)
		}
		resolvers, _ := m.Observed.Facts.Condition("resolvers")
		for _, address := range slices.Concat(facts.Addresses, resolvers) {
			texts = append(texts, address+"/32")
		}
		for _, text := range texts {
			if prefix, err := netip.ParsePrefix(text); err == nil && prefix.Bits() >= 8 { // not a default route
				used = append(used, network{prefix, fmt.Sprintf("%s on %s", prefix, m.name)})
			}
		}
		if mtu := facts.Links[facts.Holders[m.address.String()]].MTU; mtu > 0 {
			p.mtu = min(p.mtu, mtu)
		}
		for _, other := range p.machines {
			if p.tunnels == "" && other.name != m.name && !slices.ContainsFunc(facts.Networks, func(text string) bool {
				prefix, _ := netip.ParsePrefix(text)
				return prefix.Contains(other.address)
			}) {
				p.tunnels = fmt.Sprintf("%s reaches %s through a router", m.name, other.name)
			}
		}
	}
	p.pods = free("10.244.0.0/16", used)
	p.services = free("10.96.0.0/12", append(used, network{p.pods.Prefix, "the pod network"}))
	if !p.pods.IsValid() || !p.services.IsValid() {
		return errors.New("the machines' routes cover all private networks; run kinstall init without hosts, and set pod_cidr and service_cidr yourself")
	}
	return nil
}

// free returns the default network if it is unused, and otherwise an unused private one. It avoids
// 172.17.0.0 to 172.19.255.255, which Docker would take.
func free(byDefault string, used []network) network {
	candidates := []netip.Prefix{netip.MustParsePrefix(byDefault)}
	for _, block := range [][3]byte{{10, 245, 254}, {172, 20, 31}, {100, 64, 127}} {
		for second := block[1]; second <= block[2]; second++ {
			candidates = append(candidates, netip.PrefixFrom(netip.AddrFrom4([4]byte{block[0], second}), 16))
		}
	}
	why := ""
	for _, candidate := range candidates {
		at := slices.IndexFunc(used, func(n network) bool { return n.Overlaps(candidate) })
		if at < 0 {
			return network{candidate, why}
		}
		if why == "" {
			why = fmt.Sprintf("The default, %s, overlaps %s.", candidate, used[at].why)
		}
	}
	return network{}
}

// PathQueries returns the query that measures the MTU from a machine to the next one.
func (p *Proposal) PathQueries(argument string) []fact.Query {
	at := slices.IndexFunc(p.machines, func(m Machine) bool { return m.Argument == argument })
	return []fact.Query{{Kind: fact.KindPath, Name: p.machines[(at+1)%len(p.machines)].address.String(), Size: p.mtu}}
}

// SourceTests returns the tests that decide whether the pod network needs tunnels.
func (p *Proposal) SourceTests() []plan.SourceTest {
	var senders []plan.SourceTest
	for _, m := range p.machines {
		if p.tunnels == "" {
			senders = append(senders, plan.SourceTest{From: m.Argument, FromAddress: m.address, Pod: p.pods.Addr().Next().Next()})
		}
	}
	return plan.SourceRing(senders)
}

// Adapt changes the pod network according to the results of PathQueries, and the SourceTests that have
// not passed. Without a result, it chooses what works in either case.
func (p *Proposal) Adapt(paths map[string]plan.Observation, unproven []plan.SourceTest) {
	for _, m := range p.machines {
		if path, _ := paths[m.Argument].Facts.Path(p.PathQueries(m.Argument)[0].Name); path.Largest > 0 {
			p.mtu = min(p.mtu, path.Largest)
		} else if !path.Fits {
			p.unmeasured = true
		}
	}
	if slices.ContainsFunc(unproven, func(t plan.SourceTest) bool { return t.Unknown == "" }) {
		p.tunnels = "the network between the machines drops packets from pod addresses"
	} else if len(unproven) > 0 {
		p.tunnels = "it is unknown whether the network forwards packets from pod addresses: " + unproven[0].Unknown
	}
}
