package plan

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	switchUnit    = "kinstall-openvswitch.service"
	switchScript  = "/usr/local/lib/kinstall/openvswitch.sh"
	switchFlows   = "/etc/kinstall/openvswitch.flows"
	switchNoKmod  = "/etc/modprobe.d/kinstall-openvswitch.conf"
	switchPackage = "openvswitch-switch"

	// podSwitch is the switch that sends pod traffic into and out of the tunnels. A veth pair
	// connects it to the pods' Linux bridge: podPort is the end in the switch, and podCable is the
	// end in the bridge.
	podSwitch  = "br0"
	tunnelPort = "tunnel0"
	podPort    = "pods0"
	podCable   = "ovs0"
	// underlaySwitch holds the interface and address that tunnels use with the userspace datapath.
	underlaySwitch = "br-underlay"

	// podBridge is the Linux bridge that the CNI plugin attaches pods to.
	podBridge = "cni0"

	tunDevice = "/dev/net/tun"
)

func onOpenVSwitch(inv *inventory.Inventory, h inventory.Host) bool {
	return h.RunsContainers() && inv.Network.Kind == inventory.NetworkOpenVSwitch
}

// switchedBridge returns the bridge of a host's containers. A veth pair connects it to the switch.
func switchedBridge(inv *inventory.Inventory, h inventory.Host) string {
	if onCNI(inv, h) {
		return podBridge
	}
	return resource.DockerBridge
}

func inUserspace(inv *inventory.Inventory) bool {
	return inv.Network.Kind == inventory.NetworkOpenVSwitch && inv.Network.Datapath == inventory.DatapathUserspace
}

// openVSwitchModules returns the kernel modules that the datapath and tunnel type require.
func openVSwitchModules(n inventory.Network) []string {
	switch {
	case n.Kind != inventory.NetworkOpenVSwitch:
		return nil
	case n.Datapath == inventory.DatapathUserspace:
		return []string{"tun"}
	case n.Tunnel == inventory.TunnelGRE:
		return []string{"ip_gre", "openvswitch"}
	default:
		return []string{"openvswitch", "vxlan"}
	}
}

// openVSwitch adds a switch with a single tunnel port, regardless of the number of hosts. Flows
// select the destination host. Packets from the tunnel go only to the pods, which prevents loops.
//
// The whole pod network is routed to the pods' bridge. Hosts and pods use ARP to find a remote
// pod's MAC address, and ARP packets go through the tunnel like all others.
func (c *compiler) openVSwitch(h inventory.Host) {
	inv := c.inventory
	n := inv.Network
	subnet := c.subnets[h.Name]
	userspace := inUserspace(inv)
	pods, ready, gateway := switchedBridge(inv, h), []StepID(nil), bridgeAddress(subnet).String()
	after := [][]StepID{step(h.Name, resource.Package{Name: "iproute2"})}
	if !onCNI(inv, h) { // Docker creates docker0 itself
		gateway = ""
		ready = step(h.Name, resource.Unit{Name: DockerUnit})
	}

	software := resource.Package{Name: switchPackage}
	if userspace {
		// Without this file, the service would not start if the kernel module is unavailable.
		after = append(after, step(h.Name, c.file(h.Name, switchNoKmod, nil)), c.packages(h.Name, "ethtool"))
	}
	for _, m := range openVSwitchModules(n) {
		after = append(after, step(h.Name, resource.Module{Name: m}))
	}
	after = append(after, c.sysctlSteps(h))
	c.add(h.Name, software, after...)

	type remote struct{ Name, Subnet, Address string }
	var remotes []remote
	for _, other := range c.sorted {
		if other.Name != h.Name {
			remotes = append(remotes, remote{other.Name, c.subnets[other.Name].String(), other.TunnelEnd().String()})
		}
	}
	flows := c.file(h.Name, switchFlows, map[string]any{
		"Pods": podPort, "Remotes": remotes, "Subnet": subnet.String(), "Tunnel": tunnelPort,
	})
	address := ""
	if userspace {
		address = h.TunnelAddress.String()
	}
	script := c.script(h.Name, switchScript, map[string]any{
		"Address": address, "Bridge": pods, "Cable": podCable, "Flows": switchFlows, "Gateway": gateway, "Interface": n.Interface,
		"MAC": bridgeMAC(subnet), "Metric": resource.RouteMetric, "MTU": n.MTU, "Network": inv.Cluster.PodCIDR.String(), "Port": podPort, "Switch": podSwitch,
		"Tunnel": tunnelPort, "Type": n.Tunnel, "Underlay": underlaySwitch, "Userspace": userspace,
	})
	inputs := []resource.Input{software, script, flows, c.unitFile(h.Name, switchUnit, map[string]any{
		"Docker": pods == resource.DockerBridge, "Flows": switchFlows, "Switch": podSwitch,
	})}
	successor := func(r resource.Resource, after ...[]StepID) StepID {
		return c.addStep(Step{Host: h.Name, Resource: r, Successor: true}, after...)
	}
	unit := c.addStep(Step{
		Host:      h.Name,
		Resource:  resource.Unit{Name: switchUnit, Inputs: inputs, ReloadOn: []resource.ID{flows.ID()}},
		Successor: true,
		Rollout:   networkRollout(h.Name, switchUnit),
	}, inputSteps(h.Name, inputs), ready)

	if userspace {
		successor(resource.Switch{
			Name: underlaySwitch, Datapath: switchDatapath(n), Script: switchScript,
			Ports: []resource.SwitchPort{{Name: n.Interface}}, Address: address, Device: tunDevice,
		}, []StepID{unit})
	}
	inForce := successor(resource.Switch{
		Name: podSwitch, Datapath: switchDatapath(n), FailMode: "secure", Script: switchScript,
		Ports: []resource.SwitchPort{
			{Name: podPort},
			{Name: tunnelPort, Type: n.Tunnel, Options: map[string]string{"remote_ip": "flow"}},
		},
		Flows: switchFlows,
		Cable: &resource.Cable{Name: podCable, Bridge: pods, MTU: n.MTU},
	}, []StepID{unit})
	c.add(h.Name, resource.Link{Name: podPort})
	successor(resource.Route{Destination: inv.Cluster.PodCIDR.String(), Device: pods}, []StepID{inForce})
}

// tunnelRules stop the host's kernel from answering packets that are meant for the switch. The
// kernel also receives the packets of an interface that is a port of a userspace datapath
// (https://docs.openvswitch.org/en/latest/intro/install/userspace/#firewall-rules).
func (c *compiler) tunnelRules() []resource.FirewallRule {
	if !inUserspace(c.inventory) {
		return nil
	}
	return []resource.FirewallRule{{Table: "raw", Chain: "PREROUTING", Rule: []string{"-i", c.inventory.Network.Interface, "-j", "DROP"}}}
}

// switchDatapath returns Open vSwitch's name for the datapath type.
func switchDatapath(n inventory.Network) string {
	if n.Datapath == inventory.DatapathUserspace {
		return "netdev"
	}
	return "system"
}

// bridgeMAC derives the MAC address of a host's bridge from its IP address, as CNI plugins do.
// Neighbours' ARP entries then stay valid across a reboot.
func bridgeMAC(subnet netip.Prefix) string {
	ip := bridgeAddress(subnet).Addr().As4()
	return fmt.Sprintf("0a:58:%02x:%02x:%02x:%02x", ip[0], ip[1], ip[2], ip[3])
}

// checkOpenVSwitch checks that the kernel has the modules for the chosen datapath, and that a
// userspace datapath has a dedicated interface.
func checkOpenVSwitch(inv *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	n := inv.Network
	if !onOpenVSwitch(inv, host) {
		return nil
	}
	var problems []Problem
	for _, name := range openVSwitchModules(n) {
		found, err := o.Facts.Module(name)
		if err != nil || found.Exists || found.Value != "" {
			continue // the module's own step reports a missing observation
		}
		hint := fmt.Sprintf("set `datapath = %q` in the network block and give each host a tunnel_address, or boot a kernel that has the module", inventory.DatapathUserspace)
		if inUserspace(inv) {
			hint = "boot a kernel that has the module"
		}
		problems = append(problems, Problem{host.Name, fmt.Sprintf("the kernel %s has no module %s, which network %q with datapath = %q and tunnel = %q needs",
			o.Facts.Host.Kernel, name, n.Kind, n.Datapath, n.Tunnel), hint})
	}
	if len(problems) > 0 {
		return problems
	}
	links := o.Facts.Host.Links
	if o.Facts.Host.State.Resources[string(resource.NewID(resource.KindFile, switchScript))] == nil {
		for _, name := range []string{podSwitch, underlaySwitch} {
			if _, there := links[name]; there {
				problems = append(problems, Problem{host.Name, fmt.Sprintf("has a bridge %s already, which network %q makes for itself", name, n.Kind), "rename it; kinstall takes over nobody else's"})
			}
		}
	}
	if !inUserspace(inv) {
		if end := host.TunnelEnd().String(); host.TunnelAddress.IsValid() && !slices.Contains(o.Facts.Host.Addresses, end) {
			problems = append(problems, Problem{host.Name, fmt.Sprintf("does not have the tunnel_address %s", end), "set it on the host, or correct the inventory"})
		}
		return problems
	}
	tun, err := o.Facts.File(tunDevice)
	if module, noModule := o.Facts.Module("tun"); err == nil && !tun.Exists && noModule == nil && module.Exists { // if the module is not loaded yet, loading it creates the device
		problems = append(problems, Problem{host.Name, fmt.Sprintf("has no %s, which datapath = %q needs", tunDevice, n.Datapath), "load the module tun; in a container, bind the device"})
	}
	if _, there := links[n.Interface]; len(links) > 0 && !there {
		problems = append(problems, Problem{host.Name, fmt.Sprintf("has no interface %s, which datapath = %q needs for its tunnels", n.Interface, n.Datapath),
			"set `interface` in the network block to one that carries nothing else"})
	}
	if addresses := o.Facts.Host.Interfaces[n.Interface]; len(addresses) > 0 {
		problems = append(problems, Problem{host.Name, fmt.Sprintf("%s has the address %s and would be taken into a switch", n.Interface, addresses[0]),
			"choose an interface without an address, or take the address out of the host's own configuration; kinstall gives tunnel_address to the switch"})
	}
	return problems
}

// tunnelLink returns the interface that carries tunnelled packets and its MTU, as far as they were
// observed.
func tunnelLink(inv *inventory.Inventory, host inventory.Host, facts fact.Host) (name string, mtu int) {
	if inUserspace(inv) {
		return inv.Network.Interface, facts.Links[inv.Network.Interface].MTU
	}
	if onOpenVSwitch(inv, host) && host.TunnelAddress.IsValid() {
		for name, addresses := range facts.Interfaces {
			for _, text := range addresses {
				if p, err := netip.ParsePrefix(text); err == nil && p.Addr() == host.TunnelEnd() {
					return name, facts.Links[name].MTU
				}
			}
		}
	}
	return facts.Interface, facts.MTU
}
