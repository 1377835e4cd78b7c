package component

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// bird adds the BIRD routing daemon, which announces the host's pod subnet and learns the subnets
// of the other hosts. BIRD keeps its routes while it reloads its configuration.
//
// With OSPF, the configuration names no other host, so it stays the same when nodes are added or
// removed. With BGP, the configuration lists every other host.
func (c *Compiler) bird(h inventory.Host) {
	n := c.Inventory.Network
	type neighbor struct{ Name, Address string }
	var neighbors []neighbor
	if n.Mode == inventory.BirdBGP {
		for _, other := range c.containerHosts {
			if other.Name != h.Name {
				neighbors = append(neighbors, neighbor{other.Name, other.Address.String()})
			}
		}
	}
	config := c.file(h.Name, layout.BirdConfig, map[string]any{
		"Address":   h.Address.String(),
		"ASN":       n.ASN,
		"Mode":      n.Mode,
		"Neighbors": neighbors,
		"Pods":      c.Inventory.Cluster.PodCIDR.String(),
		"Subnet":    c.Subnets[h.Name].String(),
	})
	software := resource.Package{Name: "bird2"}
	unit := c.unitFile(h.Name, layout.BirdUnit, nil)
	c.Add(h.Name, software, model.IDOf(h.Name, config), model.IDOf(h.Name, unit)) // write the files first, because installing the package starts BIRD
	inputs := []resource.Input{software, config, unit}
	c.addStep(model.Step{
		Host:      h.Name,
		Resource:  resource.Unit{Name: layout.BirdUnit, Inputs: inputs, ReloadOn: []resource.ID{config.ID()}},
		Successor: true,
		Rollout:   networkRollout(h.Name, layout.BirdUnit),
	}, model.InputSteps(h.Name, inputs), c.oomDropIn(h.Name, layout.BirdUnit))
}
