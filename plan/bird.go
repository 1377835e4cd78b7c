package plan

import (
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	birdConfig = "/etc/kinstall/bird.conf"
	birdUnit   = "bird.service"
	birdMetric = 32 // BIRD's default metric for the routes that it installs
)

// bird adds the BIRD routing daemon, which announces the host's pod subnet and learns those of the
// other hosts. A reload loses no routes.
//
// With OSPF the configuration names only the host itself, so adding or removing nodes does not
// change it. With BGP it lists every other host.
func (c *compiler) bird(h inventory.Host) {
	n := c.inventory.Network
	type neighbor struct{ Name, Address string }
	var neighbors []neighbor
	if n.Mode == inventory.BirdBGP {
		for _, other := range c.sorted {
			if other.Name != h.Name {
				neighbors = append(neighbors, neighbor{other.Name, other.Address.String()})
			}
		}
	}
	config := c.file(h.Name, birdConfig, map[string]any{
		"Address":   h.Address.String(),
		"ASN":       n.ASN,
		"Mode":      n.Mode,
		"Neighbors": neighbors,
		"Pods":      c.inventory.Cluster.PodCIDR.String(),
		"Subnet":    c.subnets[h.Name].String(),
	})
	software := resource.Package{Name: "bird2"}
	unit := c.unitFile(h.Name, birdUnit, nil)
	c.add(h.Name, software, step(h.Name, config), step(h.Name, unit)) // installing the package starts the unit
	inputs := []resource.Input{software, config, unit}
	c.addStep(Step{
		Host:      h.Name,
		Resource:  resource.Unit{Name: birdUnit, Inputs: inputs, ReloadOn: []resource.ID{config.ID()}},
		Successor: true,
		Rollout:   networkRollout(h.Name, birdUnit),
	}, inputSteps(h.Name, inputs))
}
