package component

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// OnFlannelEtcd reports whether a host runs flannel with etcd as its subnet store.
func OnFlannelEtcd(inv *inventory.Inventory, h inventory.Host) bool {
	return h.RunsContainers() && FlannelIn(inv, inventory.StoreEtcd)
}

// FlannelIn reports whether the pod network is flannel, and flannel keeps its subnets in the given
// store (etcd or Kubernetes).
func FlannelIn(inv *inventory.Inventory, store string) bool {
	return inv.Network.Kind == inventory.NetworkFlannel && inv.Network.Store == store
}

// tunnel is a flannel interface that leads to the pod subnets of other hosts.
type tunnel struct {
	Family, Device string
	Size           int // prefix length of the subnets
}

// flannelTunnels returns flannel's VXLAN interfaces. kinstall repairs their routes, because flannel
// does not restore them if another program deletes them. With the host-gw backend the result is
// nil, because flannel restores those routes itself.
func flannelTunnels(inv *inventory.Inventory) []tunnel {
	if inv.Network.Kind != inventory.NetworkFlannel || inv.Network.Backend != inventory.FlannelVXLAN {
		return nil
	}
	tunnels := []tunnel{{"-4", layout.FlannelLink, inv.Cluster.PodSubnetSize}}
	if inv.DualStack() {
		tunnels = append(tunnels, tunnel{"-6", layout.FlannelLinkV6, inv.Cluster.PodSubnetSizeV6})
	}
	return tunnels
}

// flannelNetwork returns flannel's network configuration. It sets SubnetMin because flannel skips
// the first subnet by default, and kinstall assigns that subnet to a host.
func (c *Compiler) flannelNetwork() []byte {
	inv := c.Inventory
	type backend struct {
		Type string
		MTU  int `json:",omitempty"`
	}
	config := struct {
		Network       string
		SubnetLen     int    `json:",omitempty"`
		SubnetMin     string `json:",omitempty"`
		EnableIPv6    bool   `json:",omitempty"`
		IPv6Network   string `json:",omitempty"`
		IPv6SubnetLen int    `json:",omitempty"`
		IPv6SubnetMin string `json:",omitempty"`
		Backend       backend
	}{Network: inv.Cluster.PodCIDR.String(), Backend: backend{Type: inv.Network.Backend}}
	etcd := inv.Network.Store == inventory.StoreEtcd
	if etcd {
		config.SubnetLen = inv.Cluster.PodSubnetSize
		config.SubnetMin = inv.Cluster.PodCIDR.Masked().Addr().String()
	}
	if inv.DualStack() {
		config.EnableIPv6 = true
		config.IPv6Network = inv.Cluster.PodCIDRv6.String()
		if etcd {
			config.IPv6SubnetLen = inv.Cluster.PodSubnetSizeV6
			config.IPv6SubnetMin = inv.Cluster.PodCIDRv6.Masked().Addr().String()
		}
		if inv.Network.Backend == inventory.FlannelVXLAN && inv.Network.MTU > 0 {
			// flannel subtracts its overhead from this value, so its interfaces get the pods' MTU.
			// flannel's default would be wrong, because it ignores that the IPv6 header is larger.
			config.Backend.MTU = inv.Network.MTU + layout.FlannelOverhead
		}
	}
	return Must(json.Marshal(config))
}

// flannel adds flannel's resources on one host.
//
// flannel is configured not to touch iptables, because kinstall manages those rules itself.
func (c *Compiler) flannel(h inventory.Host) {
	for _, pods := range c.podNetworks() {
		c.Add(h.Name, resource.DynamicRoutes{Network: pods})
	}
	if c.Inventory.Network.Backend == inventory.FlannelVXLAN {
		c.Add(h.Name, resource.Link{Name: layout.FlannelLink})
		if c.Inventory.DualStack() {
			c.Add(h.Name, resource.Link{Name: layout.FlannelLinkV6})
		}
	}
	if !OnFlannelEtcd(c.Inventory, h) {
		return
	}
	inputs := append([]resource.Input{
		c.artifact(h, layout.ReleaseFlannel),
		// flannel reads its configuration from etcd, and only at startup. This copy of the
		// configuration is an input of the unit, so that flannel restarts when the configuration
		// changes.
		c.content(h.Name, layout.FlannelConfig, append(c.flannelNetwork(), '\n')),
		c.unitFile(h.Name, layout.FlannelUnit, c.flannelStart(h)),
	}, c.credentials(h, layout.EtcdCAFile, layout.FlannelEtcdCert)...)
	c.addStep(model.Step{
		Host:     h.Name,
		Resource: resource.Unit{Name: layout.FlannelUnit, Inputs: inputs}, Successor: true, Rollout: networkRollout(h.Name, layout.FlannelUnit),
	},
		c.oomDropIn(h.Name, layout.FlannelUnit),
		model.InputSteps(h.Name, inputs), model.IDOf(h.Name, c.names), model.IDOf(model.Cluster, resource.EtcdKeys{Prefix: layout.FlannelPrefix}),
		model.IDOf(h.Name, resource.Module{Name: "br_netfilter"}), // flannel does not start without this module
	)
}

// flannelStart returns the template data for the unit file of flannel with the etcd store.
func (c *Compiler) flannelStart(h inventory.Host) map[string]any {
	args := map[string]string{
		"etcd-cafile":            layout.EtcdCAFile,
		"etcd-certfile":          layout.FlannelEtcdCert,
		"etcd-endpoints":         c.etcdServers(),
		"etcd-keyfile":           layout.KeyFile(layout.FlannelEtcdCert),
		"etcd-prefix":            strings.TrimSuffix(layout.FlannelPrefix, "/"),
		"iface":                  h.Address.String(),
		"ip-masq":                "false",
		"iptables-forward-rules": "false",
		"public-ip":              h.Address.String(),
		"subnet-file":            layout.FlannelSubnetFile,
	}
	subnetV6 := ""
	if c.Inventory.DualStack() {
		args["public-ipv6"] = h.AddressV6.String()
		subnetV6 = bridgeAddress(c.subnetsV6[h.Name]).String()
	}
	return map[string]any{
		"Args":       settings(args),
		"Subnet":     bridgeAddress(c.Subnets[h.Name]).String(),
		"SubnetV6":   subnetV6,
		"SubnetFile": layout.FlannelSubnetFile,
	}
}

// flannelStore adds flannel's cluster-wide data, which is either etcd keys or Kubernetes objects.
// The access argument lists the steps that configure etcd's access control. The etcd keys are
// written after those steps.
func (c *Compiler) flannelStore(access []model.StepID) {
	switch {
	case FlannelIn(c.Inventory, inventory.StoreEtcd):
		c.flannelKeys(access)
	case FlannelIn(c.Inventory, inventory.StoreKubernetes):
		c.flannelObjects()
	}
}

// flannelKeys adds flannel's keys in etcd: the network configuration, and a subnet reservation for
// each host. The reservations make flannel use exactly the subnets that kinstall has assigned. A
// running flannel adds more fields to its reservation and renews it.
func (c *Compiler) flannelKeys(access []model.StepID) {
	keys := resource.EtcdKeys{Prefix: layout.FlannelPrefix, Keys: []resource.EtcdKey{
		{Key: layout.FlannelPrefix + "config", Value: string(c.flannelNetwork())},
	}}
	for _, h := range c.Inventory.ContainerHosts() {
		reservation := struct {
			PublicIP    string
			PublicIPv6  *string
			BackendType string
		}{PublicIP: h.Address.String(), BackendType: c.Inventory.Network.Backend}
		subnets, fields := strings.ReplaceAll(c.Subnets[h.Name].String(), "/", "-"), []string{"PublicIP"}
		if subnet, ok := c.subnetsV6[h.Name]; ok {
			address := h.AddressV6.String()
			reservation.PublicIPv6 = &address
			subnets += "&" + strings.ReplaceAll(subnet.String(), "/", "-")
			fields = append(fields, "PublicIPv6")
		}
		keys.Keys = append(keys.Keys, resource.EtcdKey{
			Key:    layout.FlannelPrefix + "subnets/" + subnets,
			Value:  string(Must(json.Marshal(reservation))),
			Fields: fields,
		})
	}
	slices.SortFunc(keys.Keys, func(a, b resource.EtcdKey) int { return strings.Compare(a.Key, b.Key) })
	c.Add(model.Cluster, keys, model.IDOf(model.Cluster, c.etcdGate()), access)
}

// flannelObjects adds flannel as a DaemonSet.
func (c *Compiler) flannelObjects() {
	inv := c.Inventory
	after := c.served()
	var nodes []model.StepID
	for _, h := range inv.Nodes() {
		nodes = append(nodes, model.IDOf(h.Name, c.image(*h, layout.ReleaseFlannelImage))...)
		nodes = append(nodes, model.IDOf(model.Cluster, resource.Node{Name: h.Name})...) // wait for the Node object, because flannel fails if its node has no pod CIDR yet
	}
	for _, o := range c.objects("objects/flannel.yaml") {
		switch o.kind() {
		case "ConfigMap":
			o.set(string(c.flannelNetwork()), "data", "net-conf.json")
		case "DaemonSet":
			c.onHosts(o, layout.ReleaseFlannelImage)
			o.set(resource.SHA256(c.flannelNetwork()), "spec", "template", "metadata", "annotations", "kinstall.io/configuration")
			c.addStep(model.Step{Host: model.Cluster, Resource: o.resource(), Successor: true}, after, nodes)
			continue
		}
		after = append(after, c.Add(model.Cluster, o.resource(), after))
	}
}

// onHosts sets the image of a host-network DaemonSet, and makes its pods reach the API through the
// load balancer. By default, pods use the API's Service address. That address needs kube-proxy,
// which may be disabled or not yet running.
func (c *Compiler) onHosts(o object, image string) {
	inv := c.Inventory
	container := []any{"spec", "template", "spec", "containers", 0}
	env, _ := o.at(append(container, "env")...).([]any)
	api := inv.NodeEndpoint()
	o.set(append(env,
		map[string]any{"name": "KUBERNETES_SERVICE_HOST", "value": api.Host},
		map[string]any{"name": "KUBERNETES_SERVICE_PORT", "value": strconv.Itoa(api.Port)},
	), append(container, "env")...)
	o.set(c.reference(image), append(container, "image")...)
}
