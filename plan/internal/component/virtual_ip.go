package component

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// OnVirtualAddress matches hosts that can hold the virtual IP.
func OnVirtualAddress(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.VirtualAddress().IsValid() && inv.Balances(h.Name)
}

// virtualAddress adds keepalived, which moves the virtual IP to another load balancer host when the
// host that has it fails.
//
// keepalived sends its VRRP advertisements by unicast to the other load balancer hosts, and accepts
// advertisements only from them. With IPv4 it uses VRRP version 2 and a password. The password
// separates two clusters that accidentally have the same router ID, but it does not protect against
// eavesdropping. IPv6 requires version 3, which has no password.
func (c *Compiler) virtualAddress(h inventory.Host, b BalancerKind) {
	if !OnVirtualAddress(c.Inventory, h) {
		return
	}
	lb := c.Inventory.LoadBalancer
	packages := c.packages(h.Name, "keepalived", "iproute2")
	var peers []string
	for _, other := range c.balancers() {
		if other.Name != h.Name {
			peers = append(peers, other.Address.String())
		}
	}
	slices.Sort(peers)

	script := c.script(h.Name, layout.KeepalivedScript, map[string]any{
		"Own": h.Address.String(), "InterfaceFile": layout.KeepalivedInterface, "Rules": redirects(lb),
		"Port": lb.ListenPort(), "HAProxy": b.Kind == inventory.BalancerHAProxy, "StateAddress": layout.ProxyStateAddress,
	})
	dropIn := c.dropIn(h.Name, layout.KeepalivedUnit, "kinstall.conf", "keepalived.conf", map[string]any{"Script": layout.KeepalivedScript})

	c.directory(h.Name, "/etc/keepalived", 0o755, packages)
	data := map[string]any{
		"Host": h.Name, "Version": 3, "Script": layout.KeepalivedScript, "InterfaceFile": layout.KeepalivedInterface, "PasswordFile": "",
		"RouterID": lb.RouterID, "Priority": priority(lb, h.Name), "Own": h.Address.String(), "Peers": peers, "Address": lb.VirtualAddress.String(),
	}
	inputs := []resource.Input{resource.Package{Name: "keepalived"}, script, dropIn}
	before := [][]model.StepID{packages, model.IDOf(h.Name, script)}
	reload := []resource.ID{script.ID(), dropIn.ID()} // the drop-in matters only at the next start
	if lb.VirtualAddress.Is4() {
		data["Version"], data["PasswordFile"] = 2, layout.KeepalivedAuth
		password := resource.AuthorityFile{
			Authority: layout.AuthorityServiceAccount, Part: resource.PartVRRPPassword, Path: layout.KeepalivedAuth,
			SHA256: c.store.SHA256(layout.AuthorityServiceAccount, resource.PartVRRPPassword),
		}
		c.Add(h.Name, password, model.IDOf(model.Operator, resource.Authority{Name: layout.AuthorityServiceAccount}), c.parents(h.Name, password.Path))
		before = append(before, model.IDOf(h.Name, password))
		inputs, reload = append(inputs, password), append(reload, password.ID())
	}
	config := NewFile(layout.KeepalivedConfig, c.Templates.Render(layout.KeepalivedConfig[1:], data))
	config.Test, config.Packages = resource.KeepalivedTest, []string{"keepalived"} // RHEL's package installs a sample file at this path
	c.place(h.Name, config, before...)
	inputs, reload = append(inputs, config), append(reload, config.ID())
	var redirected []model.StepID
	for _, rule := range redirects(lb) {
		redirected = append(redirected, c.Add(h.Name, rule, c.packages(h.Name, "iptables"), model.IDOf(h.Name, resource.Unit{Name: b.Unit})))
	}
	c.addService(h.Name, resource.Unit{Name: layout.KeepalivedUnit, Inputs: inputs, ReloadOn: reload, Allowed: resource.Allowed{Booleans: []string{"keepalived_connect_any"}}},
		c.virtualAddressRollout(h), model.InputSteps(h.Name, inputs), model.IDOf(h.Name, resource.Unit{Name: b.Unit}), redirected)
}

// redirects returns the rules that send the virtual IP's port 6443 to the load balancer. keepalived's
// script adds them at each boot, and the repair timer after a firewall has flushed them.
func redirects(lb *inventory.LoadBalancer) (rules []resource.FirewallRule) {
	if !lb.Redirected {
		return nil
	}
	for _, chain := range []string{"PREROUTING", "OUTPUT"} {
		rules = append(rules, resource.FirewallRule{Table: "nat", Chain: chain, Rule: []string{
			"-d", lb.VirtualAddress.String(), "-p", "tcp", "--dport", strconv.Itoa(lb.Port), "-j", "DNAT", "--to-destination", HostPort(lb.VirtualAddress, lb.ListenPort()),
		}})
	}
	return rules
}

// HasRedirect reports whether an earlier apply has given a host one of those rules.
func HasRedirect(facts fact.Set) bool {
	for id := range facts.Host.State.Resources {
		if strings.HasPrefix(id, "firewall:nat/PREROUTING -d ") {
			return true
		}
	}
	return false
}

// neighbors returns the other load balancers and API servers, if a host can hold the virtual IP.
//
// A host that reaches none of them hears no VRRP advertisements either, and would claim the virtual
// IP although it can serve no request. Unready API servers alone are no reason to give up the address,
// because all hosts would then do so.
func (c *Compiler) neighbors(h inventory.Host) []upstreamServer {
	inv := c.Inventory
	if !OnVirtualAddress(inv, h) {
		return nil
	}
	var all []upstreamServer
	for _, other := range inv.Hosts {
		switch {
		case other.Name == h.Name:
		case inv.Balances(other.Name):
			all = append(all, upstreamServer{Name: other.Name, Address: HostPort(other.Address, inv.LoadBalancer.ListenPort())})
		case other.Has(inventory.RoleMaster):
			all = append(all, upstreamServer{Name: other.Name, Address: HostPort(other.Address, layout.APIServerPort)})
		}
	}
	slices.SortFunc(all, func(a, b upstreamServer) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// balancers returns the load balancer's hosts, in the order in which the load_balancer block lists
// them.
func (c *Compiler) balancers() []inventory.Host {
	var hosts []inventory.Host
	if c.Inventory.LoadBalancer == nil {
		return nil
	}
	for _, name := range c.Inventory.LoadBalancer.Hosts {
		if h, ok := c.Inventory.Host(name); ok {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// priority returns a host's VRRP priority. Hosts that the load_balancer block lists earlier get a
// higher priority. That list therefore decides which host gets the virtual IP first, and which host
// takes over.
func priority(lb *inventory.LoadBalancer, host string) int {
	const highest, step = 250, 10
	return highest - step*slices.Index(lb.Hosts, host)
}

// virtualAddressRollout returns the rolling update of keepalived. A host's keepalived changes only
// while another host could take over the virtual IP.
func (c *Compiler) virtualAddressRollout(h inventory.Host) model.Rollout {
	vip := c.Inventory.VirtualAddress()
	return model.Rollout{
		Group:  model.GroupVirtualIP,
		Before: []resource.Gate{{Check: resource.Check{Kind: resource.CheckVirtualAddressWithout, Host: h.Name, Text: fmt.Sprintf("another host can take over %s", vip)}}},
		After:  []resource.Check{unitRuns(h.Name, layout.KeepalivedUnit), {Kind: resource.CheckVirtualAddress, Host: h.Name, Text: fmt.Sprintf("/readyz at %s", vip)}},
	}
}

// virtualAddressGate adds a final check that only one host holds the virtual IP. Two hosts may hold
// it temporarily, for example until all have loaded a new router ID.
func (c *Compiler) virtualAddressGate() {
	vip := c.Inventory.VirtualAddress()
	if !vip.IsValid() {
		return
	}
	gate := resource.Gate{Check: resource.Check{Kind: resource.CheckVirtualAddress, Text: fmt.Sprintf("one host has %s", vip)}}
	var after [][]model.StepID
	for _, h := range c.balancers() {
		gate.Watches = append(gate.Watches, resource.Process{Host: h.Name, Unit: layout.KeepalivedUnit})
		after = append(after, model.IDOf(h.Name, resource.Unit{Name: layout.KeepalivedUnit}))
	}
	sortWatches(gate.Watches)
	c.Add(model.Cluster, gate, after...)
}
