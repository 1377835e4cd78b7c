package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// KeepalivedUnit moves the virtual IP between the load balancer's hosts.
	KeepalivedUnit = "keepalived.service"

	keepalivedConfig = "/etc/keepalived/keepalived.conf"
	// keepalivedAuth holds the password line of the configuration. Only root may read it.
	keepalivedAuth   = "/etc/keepalived/kinstall-password.conf"
	keepalivedScript = "/usr/local/lib/kinstall/keepalived.sh"
	// keepalivedInterface is generated on the host each time keepalived starts, so that it survives
	// a renamed interface.
	keepalivedInterface = runDirectory + "/keepalived-interface.conf"
	runDirectory        = "/run/kinstall"
)

// onVirtualAddress matches hosts that can hold the virtual IP.
func onVirtualAddress(inv *inventory.Inventory, h inventory.Host) bool {
	return inv.VirtualAddress().IsValid() && inv.Balances(h.Name)
}

// virtualAddress adds keepalived, which moves the virtual IP to another load balancer host when its
// holder fails.
//
// VRRP advertisements are sent by unicast to the other hosts, and accepted only from them. The
// password, which only VRRP version 2 has, separates two clusters that accidentally have the same
// router ID. It does not protect against eavesdropping. IPv6 requires version 3.
func (c *compiler) virtualAddress(h inventory.Host, b balancerKind) {
	if !onVirtualAddress(c.inventory, h) {
		return
	}
	lb := c.inventory.LoadBalancer
	packages := c.packages(h.Name, "keepalived", "iproute2")
	var peers []string
	for _, other := range c.balancers() {
		if other.Name != h.Name {
			peers = append(peers, other.Address.String())
		}
	}
	slices.Sort(peers)

	script := c.script(h.Name, keepalivedScript, map[string]any{
		"Own": h.Address.String(), "RunDirectory": runDirectory, "InterfaceFile": keepalivedInterface,
		"Connect": fmt.Sprintf(": </dev/tcp/127.0.0.1/%d", lb.Port),
	})
	dropIn := c.dropIn(h.Name, KeepalivedUnit, "kinstall.conf", "keepalived.conf", map[string]any{"Script": keepalivedScript})

	c.directory(h.Name, "/etc/keepalived", 0o755, packages)
	data := map[string]any{
		"Host": h.Name, "Version": 3, "Script": keepalivedScript, "InterfaceFile": keepalivedInterface, "PasswordFile": "",
		"RouterID": lb.RouterID, "Priority": priority(lb, h.Name), "Own": h.Address.String(), "Peers": peers, "Address": lb.VirtualAddress.String(),
	}
	inputs := []resource.Input{resource.Package{Name: "keepalived"}, script, dropIn}
	before := [][]StepID{packages, step(h.Name, script)}
	reload := []resource.ID{script.ID()}
	if lb.VirtualAddress.Is4() {
		data["Version"], data["PasswordFile"] = 2, keepalivedAuth
		password := resource.AuthorityFile{
			Authority: AuthorityServiceAccount, Part: resource.PartVRRPPassword, Path: keepalivedAuth,
			SHA256: c.authorities.SHA256(AuthorityServiceAccount, resource.PartVRRPPassword),
		}
		c.add(h.Name, password, step(Operator, resource.Authority{Name: AuthorityServiceAccount}), c.parents(h.Name, password.Path))
		before = append(before, step(h.Name, password))
		inputs, reload = append(inputs, password), append(reload, password.ID())
	}
	config := newFile(keepalivedConfig, c.templates.Render(keepalivedConfig[1:], data))
	config.Test, config.Packages = resource.KeepalivedTest, []string{"keepalived"} // RHEL's package ships a sample file
	c.place(h.Name, config, before...)
	inputs, reload = append(inputs, config), append(reload, config.ID())
	c.serving(h.Name, resource.Unit{Name: KeepalivedUnit, Inputs: inputs, ReloadOn: reload, Allowed: resource.Allowed{Booleans: []string{"keepalived_connect_any"}}},
		c.virtualAddressRollout(h), inputSteps(h.Name, inputs), step(h.Name, resource.Unit{Name: b.unit}))
}

// balancers returns the load balancer's hosts, in the order of its block.
func (c *compiler) balancers() []inventory.Host {
	var hosts []inventory.Host
	if c.inventory.LoadBalancer == nil {
		return nil
	}
	for _, name := range c.inventory.LoadBalancer.Hosts {
		if h, ok := c.inventory.Host(name); ok {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// priority returns a host's VRRP priority. Hosts that are listed earlier get a higher one, so the
// list decides who holds the address first and who takes over.
func priority(lb *inventory.LoadBalancer, host string) int {
	const highest, step = 250, 10
	return highest - step*slices.Index(lb.Hosts, host)
}

// virtualAddressRollout changes a host only while another host could take over the virtual IP.
func (c *compiler) virtualAddressRollout(h inventory.Host) Rollout {
	vip := c.inventory.VirtualAddress()
	return Rollout{
		Group:  groupVirtualAddress,
		Before: []resource.Gate{{Check: resource.Check{Kind: resource.CheckVirtualAddressWithout, Host: h.Name, Text: fmt.Sprintf("another host can have %s", vip)}}},
		After:  []resource.Check{unitRuns(h.Name, KeepalivedUnit), {Kind: resource.CheckVirtualAddress, Host: h.Name, Text: fmt.Sprintf("/readyz at %s", vip)}},
	}
}

// virtualAddressGate adds a final check that only one host holds the virtual IP. Two hosts may hold
// it temporarily, for example until all have loaded a new router ID.
func (c *compiler) virtualAddressGate() {
	vip := c.inventory.VirtualAddress()
	if !vip.IsValid() {
		return
	}
	gate := resource.Gate{Check: resource.Check{Kind: resource.CheckVirtualAddress, Text: fmt.Sprintf("one host has %s", vip)}}
	var after [][]StepID
	for _, h := range c.balancers() {
		gate.Watches = append(gate.Watches, resource.Process{Host: h.Name, Unit: KeepalivedUnit})
		after = append(after, step(h.Name, resource.Unit{Name: KeepalivedUnit}))
	}
	sortWatches(gate.Watches)
	c.add(Cluster, gate, after...)
}

// checkVirtualAddress reports a virtual IP that is outside the host's networks, or that an
// unrelated machine holds. The second check is skipped if a load balancer host may hold the
// address.
//
// A duplicate router ID on the link can't be detected here. It is harmless, because advertisements
// are sent only to the other hosts and accepted only from them.
func checkVirtualAddress(inv *inventory.Inventory, host inventory.Host, observed Observed, unreachable map[string]error) []Problem {
	if !onVirtualAddress(inv, host) {
		return nil
	}
	vip, facts := inv.VirtualAddress(), observed.Facts(host.Name)
	var networks []string
	inside := false
	for _, text := range facts.Host.Networks {
		// A single address, such as the virtual IP itself, is not a network.
		if network, err := netip.ParsePrefix(text); err == nil && !network.IsSingleIP() {
			networks = append(networks, text)
			inside = inside || network.Contains(vip)
		}
	}
	if len(networks) > 0 && !inside {
		return []Problem{{host.Name, fmt.Sprintf("load_balancer.vip is %s, which is of none of its networks (%s)", vip, strings.Join(networks, ", ")),
			"choose a free address of the network that the load balancer's hosts are on"}}
	}
	if slices.ContainsFunc(inv.LoadBalancer.Hosts, func(name string) bool { return unreachable[name] != nil }) {
		return nil
	}
	for _, hosts := range []map[string]Observation{observed.Hosts, observed.Leaving} {
		for name, o := range hosts {
			shares := slices.Contains(inv.LoadBalancer.Hosts, name) || o.Facts.Host.State.Resources[string(unitID(KeepalivedUnit))] != nil // is or was a keepalived host
			if o.Err != nil || shares && slices.Contains(o.Facts.Host.Addresses, vip.String()) {
				return nil
			}
		}
	}
	found, err := facts.Neighbor(vip.String())
	if err != nil || found.MAC == "" {
		return nil
	}
	return []Problem{{host.Name, fmt.Sprintf("another machine, with the MAC address %s, has load_balancer.vip %s", found.MAC, vip),
		"choose a free address, or take it from that machine; `ip neigh` and the switches say where it is"}}
}

// clusterRuns reports whether an API server is running and has ever passed its health check.
func clusterRuns(inv *inventory.Inventory, observed Observed) bool {
	server := resource.StaticPod{Name: apiServerPod, Path: manifestPath(apiServerPod)}
	return slices.ContainsFunc(inv.With(inventory.RoleMaster), func(h *inventory.Host) bool {
		facts := observed.Facts(h.Name)
		return serves(server, facts) && proven(server, facts)
	})
}
