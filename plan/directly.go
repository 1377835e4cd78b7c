package plan

import (
	"github.com/kinstall/kinstall/plan/inventory"
)

// These drop-ins take effect at the unit's next start. Adding them restarts nothing.
const (
	// DirectDropIn disables host-wide proxy settings for cluster components, which connect to each
	// other directly by IP address.
	DirectDropIn = "kinstall-direct.conf"
	// ProxyDropIn sorts last, so the inventory's proxy overrides host-wide settings.
	ProxyDropIn = "zz-kinstall-proxy.conf"
)

// directly adds DirectDropIn to each cluster component on a host.
func (c *compiler) directly(h inventory.Host) []StepID {
	var added []StepID
	for _, program := range []struct {
		unit string
		on   condition
	}{
		{etcdUnit, onEtcd},
		{KubeletUnit, onNodes},
		{kubeProxyUnit, onProxied},
		{flannelUnit, onFlannelEtcd},
		{criDockerdUnit, func(inv *inventory.Inventory, h inventory.Host) bool { return h.IsNode() && onDocker(inv, h) }},
	} {
		if program.on(c.inventory, h) {
			f := c.dropIn(h.Name, program.unit, DirectDropIn, "direct.conf", nil)
			added = append(added, step(h.Name, f)...)
		}
	}
	return added
}
