package preflight

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// CheckOpenVSwitch checks that the kernel has the modules for the chosen datapath, and that a
// userspace datapath has a dedicated interface.
func CheckOpenVSwitch(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	n := inv.Network
	if !component.OnOpenVSwitch(inv, host) {
		return nil
	}
	var problems []model.Problem
	for _, name := range component.OpenVSwitchModules(n) {
		found, err := o.Facts.Module(name)
		if err != nil || found.Exists || found.Value != "" {
			// The module is available, or the query failed. A failed query is reported by the step
			// that loads the module.
			continue
		}
		hint := fmt.Sprintf("set `datapath = %q` in the network block and give each host a tunnel_address, or boot a kernel that has the module", inventory.DatapathUserspace)
		if component.InUserspace(inv) {
			hint = "boot a kernel that has the module"
		}
		problems = append(problems, model.Problem{Code: "module-missing", Host: host.Name, Summary: fmt.Sprintf("the kernel %s has no module %s, which network %q with datapath = %q and tunnel = %q needs",
			o.Facts.Host.Kernel, name, n.Kind, n.Datapath, n.Tunnel), Hint: hint})
	}
	if len(problems) > 0 {
		return problems
	}
	links := o.Facts.Host.Links
	if o.Facts.Host.State.Resources[string(resource.NewID(resource.KindFile, layout.SwitchScript))] == nil {
		for _, name := range []string{layout.PodSwitch, layout.UnderlaySwitch} {
			if _, there := links[name]; there {
				problems = append(problems, model.Problem{Code: "ovs-bridge-exists", Host: host.Name, Summary: fmt.Sprintf("already has a bridge %s, which network %q needs to create", name, n.Kind), Hint: "rename the bridge; kinstall does not take over bridges that it did not create"})
			}
		}
	}
	if !component.InUserspace(inv) {
		if end := host.TunnelEnd().String(); host.TunnelAddress.IsValid() && !slices.Contains(o.Facts.Host.Addresses, end) {
			problems = append(problems, model.Problem{Code: "ovs-tunnel-address", Host: host.Name, Summary: fmt.Sprintf("does not have the tunnel_address %s", end), Hint: "set it on the host, or correct the inventory"})
		}
		return problems
	}
	tun, err := o.Facts.File(layout.TunDevice)
	if module, noModule := o.Facts.Module("tun"); err == nil && !tun.Exists && noModule == nil && module.Exists { // report a missing device only if the tun module is loaded, because loading it creates the device
		problems = append(problems, model.Problem{Code: "ovs-no-tun", Host: host.Name, Summary: fmt.Sprintf("has no %s, which datapath = %q needs", layout.TunDevice, n.Datapath), Hint: "load the tun module; in a container, bind-mount the device"})
	}
	if _, there := links[n.Interface]; len(links) > 0 && !there {
		problems = append(problems, model.Problem{Code: "ovs-interface", Host: host.Name, Summary: fmt.Sprintf("has no interface %s, which datapath = %q needs for its tunnels", n.Interface, n.Datapath),
			Hint: "set `interface` in the network block to a dedicated interface"})
	}
	if addresses := o.Facts.Host.Interfaces[n.Interface]; len(addresses) > 0 {
		problems = append(problems, model.Problem{Code: "ovs-interface", Host: host.Name, Summary: fmt.Sprintf("%s has the address %s, but would be added to an Open vSwitch bridge", n.Interface, addresses[0]),
			Hint: "choose an interface without an address, or remove the address from the host's network configuration; kinstall assigns tunnel_address to the bridge"})
	}
	return problems
}
