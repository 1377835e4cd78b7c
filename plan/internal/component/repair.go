package component

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// copyOf returns a file with a copy of kinstall's /etc/hosts entries. The repair timer restores the
// entries from this file if another program removes them.
func copyOf(names resource.Block) resource.File {
	begin, end := names.Markers()
	return NewFile(layout.NamesFile, []byte(begin+"\n"+names.Content+end+"\n"))
}

// The method repair adds a timer that restores the /etc/hosts entries, routes and firewall rules
// that other programs remove. cloud-init rewrites /etc/hosts at each boot, systemd-networkd removes
// foreign routes, and a firewall reload flushes all rules.
func (c *Compiler) repair(h inventory.Host) {
	var rules []resource.FirewallRule
	if OnVirtualAddress(c.Inventory, h) {
		rules = redirects(c.Inventory.LoadBalancer)
	}
	script := c.script(h.Name, layout.RepairScript, map[string]any{"Redirects": rules})
	inputs := []resource.Input{c.unitFile(h.Name, layout.RepairService, nil), c.unitFile(h.Name, layout.RepairTimer, nil)}
	c.Add(h.Name, resource.Unit{Name: layout.RepairTimer, Inputs: inputs}, model.InputSteps(h.Name, inputs), model.IDOf(h.Name, script), model.IDOf(h.Name, c.names))
}

// leaveAlone adds configuration files that stop systemd-networkd and NetworkManager from managing
// the pod network. Neither program needs a restart: each would interfere only after its next start,
// and it reads these files at that start. The files have no effect on a host without these
// programs.
func (c *Compiler) leaveAlone(h inventory.Host) {
	c.file(h.Name, "/etc/systemd/networkd.conf.d/kinstall.conf", nil)
	names := podInterfaces(c.Inventory, h)
	if len(names) == 0 {
		return
	}
	c.file(h.Name, "/etc/systemd/network/05-kinstall.network", map[string]any{"Interfaces": strings.Join(names, " ")})
	c.file(h.Name, "/etc/NetworkManager/conf.d/kinstall.conf", map[string]any{"Interfaces": "interface-name:" + strings.Join(names, ";interface-name:")})
}

// podInterfaces returns the names, or name patterns, of the interfaces that kinstall, CNI plugins
// and the network's daemon create on a host.
func podInterfaces(inv *inventory.Inventory, h inventory.Host) []string {
	if !OnBridged(inv, h) {
		return nil
	}
	names := []string{layout.PodBridge, "veth*"}
	if bridge := RuntimeOf(inv).Bridge; bridge != "" {
		names = append(names, bridge)
	}
	switch n := inv.Network; {
	case n.Kind == inventory.NetworkFlannel && n.Backend == inventory.FlannelVXLAN:
		names = append(names, layout.FlannelLink, layout.FlannelLinkV6)
	case InUserspace(inv):
		names = append(names, layout.PodSwitch, layout.PodPort, layout.PodCable, layout.UnderlaySwitch, n.Interface)
	case n.Kind == inventory.NetworkOpenVSwitch:
		names = append(names, layout.PodSwitch, layout.PodPort, layout.PodCable)
	}
	slices.Sort(names)
	return names
}
