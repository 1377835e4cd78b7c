package plan

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// flannelPrefix is flannel's default key prefix in etcd.
	flannelPrefix = "/coreos.com/network/"

	flannelConfig     = "/etc/flannel/net-conf.json"
	flannelSubnetFile = "/run/flannel/subnet.env"
	flannelEtcdCert   = pkiDir + "/etcd/flannel.crt"
	flannelUnit       = "flanneld.service"
	// flannelLink and flannelLinkV6 are the VXLAN interfaces for IPv4 and IPv6. They remain after
	// flannel stops.
	flannelLink   = "flannel.1"
	flannelLinkV6 = "flannel-v6.1"
	// flannelOverhead is the number of bytes that flannel subtracts from the configured MTU, for
	// both IPv4 and IPv6.
	flannelOverhead = 50
	// flannelAddressV6 is the node annotation that tells flannel the node's public IPv6 address.
	// The pod's environment provides only the node's first address.
	flannelAddressV6 = "flannel.alpha.coreos.com/node-public-ipv6"

	flannelDaemonSet resource.ID = "object:apps/v1/DaemonSet/kube-system/flannel"
	flannelConfigMap resource.ID = "object:v1/ConfigMap/kube-system/flannel"
)

// onFlannelEtcd reports whether a host runs flannel with etcd as its subnet store.
func onFlannelEtcd(inv *inventory.Inventory, h inventory.Host) bool {
	return h.RunsContainers() && flannelIn(inv, inventory.StoreEtcd)
}

func flannelIn(inv *inventory.Inventory, store string) bool {
	return inv.Network.Kind == inventory.NetworkFlannel && inv.Network.Store == store
}

// tunnel is a flannel interface that leads to the pod subnets of other hosts.
type tunnel struct {
	Family, Device string
	Size           int // prefix length of the subnets
}

// flannelTunnels returns the interfaces whose routes flannel does not repair. With the host-gw
// backend there are none, because flannel restores those routes itself.
func flannelTunnels(inv *inventory.Inventory) []tunnel {
	if inv.Network.Kind != inventory.NetworkFlannel || inv.Network.Backend != inventory.FlannelVXLAN {
		return nil
	}
	tunnels := []tunnel{{"-4", flannelLink, inv.Cluster.PodSubnetSize}}
	if inv.DualStack() {
		tunnels = append(tunnels, tunnel{"-6", flannelLinkV6, inv.Cluster.PodSubnetSizeV6})
	}
	return tunnels
}

// flannelNetwork returns flannel's network configuration. It sets SubnetMin because flannel skips
// the first subnet by default, and the address plan uses that subnet.
func (c *compiler) flannelNetwork() []byte {
	inv := c.inventory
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
			// This gives flannel's interfaces the pods' MTU. By default flannel ignores that the
			// IPv6 header is larger.
			config.Backend.MTU = inv.Network.MTU + flannelOverhead
		}
	}
	return must(json.Marshal(config))
}

// flannel adds flannel's resources on one host.
//
// flannel is configured not to touch iptables, because kinstall manages those rules itself.
func (c *compiler) flannel(h inventory.Host) {
	for _, pods := range c.podNetworks() {
		c.add(h.Name, resource.DynamicRoutes{Network: pods})
	}
	if c.inventory.Network.Backend == inventory.FlannelVXLAN {
		c.add(h.Name, resource.Link{Name: flannelLink})
		if c.inventory.DualStack() {
			c.add(h.Name, resource.Link{Name: flannelLinkV6})
		}
	}
	if !onFlannelEtcd(c.inventory, h) {
		return
	}
	inputs := append([]resource.Input{
		c.artifact(h, releaseFlannel),
		// A copy of the configuration in etcd, which flannel reads only at startup. As an input,
		// the copy restarts flannel when the configuration changes.
		c.content(h.Name, flannelConfig, append(c.flannelNetwork(), '\n')),
		c.unitFile(h.Name, flannelUnit, c.flannelStart(h)),
	}, c.credentials(h, etcdCAFile, flannelEtcdCert)...)
	c.addStep(Step{
		Host:     h.Name,
		Resource: resource.Unit{Name: flannelUnit, Inputs: inputs}, Successor: true, Rollout: networkRollout(h.Name, flannelUnit),
	},
		inputSteps(h.Name, inputs), step(h.Name, c.names), step(Cluster, resource.EtcdKeys{Prefix: flannelPrefix}),
		step(h.Name, resource.Module{Name: "br_netfilter"}), // flannel does not start without this module
	)
}

// flannelStart returns the template data for the unit file of flannel with the etcd store.
func (c *compiler) flannelStart(h inventory.Host) map[string]any {
	args := map[string]string{
		"etcd-cafile":            etcdCAFile,
		"etcd-certfile":          flannelEtcdCert,
		"etcd-endpoints":         c.etcdServers(),
		"etcd-keyfile":           keyFile(flannelEtcdCert),
		"etcd-prefix":            strings.TrimSuffix(flannelPrefix, "/"),
		"iface":                  h.Address.String(),
		"ip-masq":                "false",
		"iptables-forward-rules": "false",
		"public-ip":              h.Address.String(),
		"subnet-file":            flannelSubnetFile,
	}
	subnetV6 := ""
	if c.inventory.DualStack() {
		args["public-ipv6"] = h.AddressV6.String()
		subnetV6 = bridgeAddress(c.subnetsV6[h.Name]).String()
	}
	return map[string]any{
		"Args":       settings(args),
		"Subnet":     bridgeAddress(c.subnets[h.Name]).String(),
		"SubnetV6":   subnetV6,
		"SubnetFile": flannelSubnetFile,
	}
}

// flannelStore adds the content of flannel's store: etcd keys or Kubernetes objects. The etcd keys
// wait for the access steps.
func (c *compiler) flannelStore(access []StepID) {
	switch {
	case flannelIn(c.inventory, inventory.StoreEtcd):
		c.flannelKeys(access)
	case flannelIn(c.inventory, inventory.StoreKubernetes):
		c.flannelObjects()
	}
}

// flannelKeys adds the network configuration and a subnet reservation for each host, so that
// flannel assigns exactly the subnets of the address plan. A running flannel completes and renews
// its reservation.
func (c *compiler) flannelKeys(access []StepID) {
	keys := resource.EtcdKeys{Prefix: flannelPrefix, Keys: []resource.EtcdKey{
		{Key: flannelPrefix + "config", Value: string(c.flannelNetwork())},
	}}
	for _, h := range c.inventory.ContainerHosts() {
		reservation := struct {
			PublicIP    string
			PublicIPv6  *string
			BackendType string
		}{PublicIP: h.Address.String(), BackendType: c.inventory.Network.Backend}
		subnets, fields := strings.ReplaceAll(c.subnets[h.Name].String(), "/", "-"), []string{"PublicIP"}
		if subnet, ok := c.subnetsV6[h.Name]; ok {
			address := h.AddressV6.String()
			reservation.PublicIPv6 = &address
			subnets += "&" + strings.ReplaceAll(subnet.String(), "/", "-")
			fields = append(fields, "PublicIPv6")
		}
		keys.Keys = append(keys.Keys, resource.EtcdKey{
			Key:    flannelPrefix + "subnets/" + subnets,
			Value:  string(must(json.Marshal(reservation))),
			Fields: fields,
		})
	}
	slices.SortFunc(keys.Keys, func(a, b resource.EtcdKey) int { return strings.Compare(a.Key, b.Key) })
	c.add(Cluster, keys, step(Cluster, c.etcdGate()), access)
}

// flannelObjects adds flannel as a DaemonSet.
func (c *compiler) flannelObjects() {
	inv := c.inventory
	after := c.served()
	var nodes []StepID
	for _, h := range inv.Nodes() {
		nodes = append(nodes, step(h.Name, c.image(*h, releaseFlannelImage))...)
		nodes = append(nodes, step(Cluster, resource.Node{Name: h.Name})...) // flannel fails instead of waiting if its node has no pod CIDR
	}
	for _, o := range c.objects("objects/flannel.yaml") {
		switch o.kind() {
		case "ConfigMap":
			o.set(string(c.flannelNetwork()), "data", "net-conf.json")
		case "DaemonSet":
			c.onHosts(o, releaseFlannelImage)
			o.set(resource.SHA256(c.flannelNetwork()), "spec", "template", "metadata", "annotations", "kinstall.io/configuration")
			c.addStep(Step{Host: Cluster, Resource: o.resource(), Successor: true}, after, nodes)
			continue
		}
		after = append(after, c.add(Cluster, o.resource(), after))
	}
}

// onHosts sets the image of a host-network DaemonSet and points it at the load balancer, like the
// components outside pods. The API's Service address would need kube-proxy, which may not be
// running yet or may be disabled.
func (c *compiler) onHosts(o object, image string) {
	inv := c.inventory
	container := []any{"spec", "template", "spec", "containers", 0}
	env, _ := o.at(append(container, "env")...).([]any)
	host, port := inv.Cluster.Endpoint.Host, inv.Cluster.Endpoint.Port
	if inv.BalancesLocally() {
		host, port = inventory.LocalAddress, inv.LoadBalancer.Port
	}
	o.set(append(env,
		map[string]any{"name": "KUBERNETES_SERVICE_HOST", "value": host},
		map[string]any{"name": "KUBERNETES_SERVICE_PORT", "value": strconv.Itoa(port)},
	), append(container, "env")...)
	o.set(c.reference(image), append(container, "image")...)
}
