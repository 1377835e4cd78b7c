package component

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// noProxyDropIn adds a systemd drop-in to each cluster component on a host. The drop-in makes the
// component ignore the host's HTTP proxy settings.
func (c *Compiler) noProxyDropIn(h inventory.Host) []model.StepID {
	var added []model.StepID
	runtime := RuntimeOf(c.Inventory)
	for _, program := range []struct {
		unit string
		on   Condition
	}{
		{layout.EtcdService, OnEtcd},
		{layout.KubeletUnit, OnNodes},
		{layout.KubeProxyUnit, OnProxied},
		{layout.FlannelUnit, OnFlannelEtcd},
		{runtime.CRIUnit, func(_ *inventory.Inventory, h inventory.Host) bool {
			return h.IsNode() && runtime.CRIUnit != runtime.Unit
		}},
	} {
		if program.on(c.Inventory, h) {
			f := c.dropIn(h.Name, program.unit, layout.DirectDropIn, "direct.conf", nil)
			added = append(added, model.IDOf(h.Name, f)...)
		}
	}
	return added
}
