package component

import (
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// hostMetrics adds a timer to all hosts that publishes their expiry dates, the age of their
// snapshots, and whether they need a reboot.
func (c *Compiler) hostMetrics() {
	reboot := fact.RebootQuery() // the same check as in `kinstall status`
	scripts := map[bool]resource.File{}
	for member, snapshots := range map[bool]string{true: c.Inventory.Backup.Directory, false: ""} {
		script := NewFile(layout.MetricsScript, c.Templates.Render(layout.MetricsScript[1:], map[string]any{
			"Directory": layout.MetricsDirectory, "State": fact.StatePath, "Renewal": layout.RenewalService, "Snapshots": snapshots,
			"RebootCheck": strings.Split(strings.TrimSpace(reboot.Script), "\n"), "RebootArgs": reboot.Args[1:],
		}))
		script.Mode = 0o755
		scripts[member] = script
	}
	service, timer := c.sharedUnitFile(layout.MetricsService, nil), c.sharedUnitFile(layout.MetricsTimer, nil)
	for _, h := range c.Inventory.Hosts {
		inputs := []resource.Input{c.shared(h.Name, service), c.shared(h.Name, timer)}
		after := model.IDOf(h.Name, c.place(h.Name, scripts[OnBackedUp(c.Inventory, h)]))
		if hasPKI(c.Inventory, h) {
			after = append(after, c.packages(h.Name, "openssl")...)
		}
		c.Add(h.Name, resource.Unit{Name: layout.MetricsTimer, Inputs: inputs}, model.InputSteps(h.Name, inputs), after)
	}
}
