package plan

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// namesFile holds a copy of kinstall's /etc/hosts block, in case another program overwrites
	// /etc/hosts.
	namesFile = "/etc/kinstall/hosts"

	repairScript  = "/usr/local/lib/kinstall/repair.sh"
	repairService = "kinstall-repair.service"
	repairTimer   = "kinstall-repair.timer"
)

// copyOf returns the file from which a host restores its /etc/hosts block.
func copyOf(names resource.Block) resource.File {
	begin, end := names.Markers()
	return newFile(namesFile, []byte(begin+"\n"+names.Content+end+"\n"))
}

// repair adds a timer that restores the /etc/hosts entries, routes and firewall rules that other
// programs remove. cloud-init rewrites /etc/hosts at each boot, systemd-networkd removes foreign
// routes, and a firewall reload flushes all rules.
func (c *compiler) repair(h inventory.Host) {
	script := c.script(h.Name, repairScript, nil)
	inputs := []resource.Input{c.unitFile(h.Name, repairService, nil), c.unitFile(h.Name, repairTimer, nil)}
	c.add(h.Name, resource.Unit{Name: repairTimer, Inputs: inputs}, inputSteps(h.Name, inputs), step(h.Name, script), step(h.Name, c.names))
}

// leaveAlone configures systemd-networkd and NetworkManager not to manage the pod network. They
// read the files at their next start, which is also when they would interfere. The files have no
// effect on a host without these programs.
func (c *compiler) leaveAlone(h inventory.Host) {
	c.file(h.Name, "/etc/systemd/networkd.conf.d/kinstall.conf", nil)
	names := podInterfaces(c.inventory, h)
	if len(names) == 0 {
		return
	}
	c.file(h.Name, "/etc/systemd/network/05-kinstall.network", map[string]any{"Interfaces": strings.Join(names, " ")})
	c.file(h.Name, "/etc/NetworkManager/conf.d/kinstall.conf", map[string]any{"Interfaces": "interface-name:" + strings.Join(names, ";interface-name:")})
}

// podInterfaces returns the names, or name patterns, of the interfaces that kinstall, CNI plugins
// and the network's daemon create on a host.
func podInterfaces(inv *inventory.Inventory, h inventory.Host) []string {
	if !onBridged(inv, h) {
		return nil
	}
	names := []string{podBridge, "veth*"}
	if onDocker(inv, h) {
		names = append(names, resource.DockerBridge)
	}
	switch n := inv.Network; {
	case n.Kind == inventory.NetworkFlannel && n.Backend == inventory.FlannelVXLAN:
		names = append(names, flannelLink, flannelLinkV6)
	case inUserspace(inv):
		names = append(names, podSwitch, podPort, podCable, underlaySwitch, n.Interface)
	case n.Kind == inventory.NetworkOpenVSwitch:
		names = append(names, podSwitch, podPort, podCable)
	}
	slices.Sort(names)
	return names
}
