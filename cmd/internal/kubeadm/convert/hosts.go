package convert

import (
	"cmp"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/kinstall/kinstall/plan/inventory"
)

const controlPlaneLabel = "node-role.kubernetes.io/control-plane"

// The kubelet and controllers maintain these labels and taints. They stay on the nodes, but an
// inventory must not pin them.
var (
	automaticLabel = regexp.MustCompile(`^((beta\.)?kubernetes\.io/(hostname|os|arch)$|feature\.node\.kubernetes\.io/)`)
	automaticTaint = regexp.MustCompile(`^(node\.kubernetes\.io|node\.cloudprovider\.kubernetes\.io|node\.cilium\.io)/`)
)

func (c *converter) flagsOf(component string) map[string]string {
	if p := c.masters[0].pods[component]; p != nil {
		return p.flags
	}
	return nil
}

// clusterSection returns the cluster block, which is the first block of the inventory.
func (c *converter) clusterSection() *block { return c.tree.blocks[0] }

func (c *converter) clusterBlock() {
	manager := c.flagsOf(controllerManager)
	b := c.tree.child("cluster", c.clusterName(cmp.Or(manager["cluster-name"], c.kubeadm.ClusterName)))
	c.version = imageVersion(c.masters[0].pods[apiServer].image())
	for _, n := range c.masters {
		for _, component := range []string{apiServer, controllerManager, scheduler} {
			if p := n.pods[component]; p != nil && imageVersion(p.image()) != c.version {
				c.refuse(n, "Finish the upgrade with kubeadm.", "%s has the version %q, but the first API server has %q.", component, imageVersion(p.image()), c.version)
			}
		}
	}
	b.set("version", c.version)
	b.set("imported_from", "kubeadm")
	b.set("hardening", inventory.HardeningBaseline)
	c.domain = c.agreed(c.nodes, "", "The kubelet's cluster domain", func(n *node) string { return cmp.Or(n.flags["cluster-domain"], n.kubelet.text("clusterDomain")) })
	b.setUnless("domain", c.domain, "cluster.local")

	services := c.agreed(c.masters, "", "The service network", func(n *node) string { return n.pods[apiServer].flags["service-cluster-ip-range"] })
	first, second, dual := strings.Cut(services, ",")
	c.serviceCIDR, _ = netip.ParsePrefix(first)
	if c.dualStack = dual; dual && c.serviceCIDR.Addr().Is6() {
		c.refuse(nil, "Install a new cluster and move the workloads.", "IPv6 is the primary address family of this dual-stack cluster, and kinstall supports only IPv4 as the primary family.")
	}
	b.setUnless("service_cidr", masked(first), "10.96.0.0/12")
	b.set("service_cidr_v6", masked(second))

	proxy, _ := parseLeaves([]byte(c.cluster.ProxyConfig.Data[proxyConfigKey]))
	pods := cmp.Or(manager["cluster-cidr"], proxy.text("clusterCIDR"))
	if pods == "" && !c.settings.has("cluster", "pod_cidr") {
		c.note("The cluster has no podSubnet, so cluster.pod_cidr has its default. If the hosts have a firewall or a proxy, import again with your CNI's address pool as cluster.pod_cidr in a -settings file.")
	}
	first, second, _ = strings.Cut(pods, ",")
	b.setUnless("pod_cidr", masked(first), "10.244.0.0/16")
	b.set("pod_cidr_v6", masked(second))
	size := cmp.Or(manager["node-cidr-mask-size"], manager["node-cidr-mask-size-ipv4"])
	if strings.Contains(first, ":") {
		size = cmp.Or(manager["node-cidr-mask-size"], manager["node-cidr-mask-size-ipv6"])
	} else if bits, err := strconv.Atoi(manager["node-cidr-mask-size-ipv6"]); err == nil && dual && bits != 64 {
		b.set("pod_subnet_size_v6", bits)
	}
	if bits, err := strconv.Atoi(size); err == nil && bits != 24 && bits != 64 {
		b.set("pod_subnet_size", bits)
	}
	b.setUnless("cert_validity", c.kubeadm.CertificateValidityPeriod, "8760h0m0s")
	b.setUnless("ca_validity", c.kubeadm.CACertificateValidityPeriod, "87600h0m0s")

	for _, n := range c.masters {
		advertised, err := netip.ParseAddr(n.pods[apiServer].flags["advertise-address"])
		if err == nil && advertised != n.address {
			c.report(n, "node-ip", "Set the kubelet's --node-ip to the advertised address, or accept that the takeover does so.",
				"The node's address is %s, but its API server advertises %s. kinstall uses one address for both.", n.address, advertised)
			n.block.child("ssh", "").set("address", n.address.String()) // the import reached the node there
			n.address = advertised
		}
	}
}

var notInLabel = regexp.MustCompile(`[^a-z0-9]+`)

// clusterName converts kubeadm's cluster name, which can be any text, into a DNS label.
func (c *converter) clusterName(name string) string {
	label := name
	if len(validation.IsDNS1123Label(name)) > 0 {
		label = notInLabel.ReplaceAllString(strings.ToLower(name), "-")
		label = cmp.Or(strings.Trim(label[:min(len(label), validation.DNS1123LabelMaxLength)], "-"), "kubernetes")
	}
	if label != name && name != "" {
		c.note("The cluster %q is renamed to %q, because kinstall's cluster names are DNS labels.", name, label)
	}
	return label
}

// masked removes the host bits from a network. It returns invalid text unchanged, so that the
// inventory's validation reports it.
func masked(network string) string {
	if prefix, err := netip.ParsePrefix(strings.TrimSpace(network)); err == nil {
		return prefix.Masked().String()
	}
	return network
}

// controlPlaneEndpoint splits kubeadm's setting. The host is "" if it is not set.
func (c *converter) controlPlaneEndpoint() (host, port string) {
	host, port, err := net.SplitHostPort(c.kubeadm.ControlPlaneEndpoint)
	if err != nil {
		host, port = strings.Trim(c.kubeadm.ControlPlaneEndpoint, "[]"), strconv.Itoa(inventory.APIPort)
	}
	return strings.ToLower(host), port
}

func (c *converter) endpoint() {
	if c.kubeadm.ControlPlaneEndpoint == "" {
		if len(c.masters) == 2 { // larger clusters have it by default
			c.tree.child("load_balancer", "local").required = true
		}
		return
	}
	host, port := c.controlPlaneEndpoint()
	direct := port == strconv.Itoa(inventory.APIPort) && slices.ContainsFunc(c.masters, func(n *node) bool { return host == n.Name || host == n.address.String() })
	if direct && len(c.masters) == 1 && host == c.masters[0].address.String() {
		return // this is the default, and a load balancer that the user adds must replace it
	}
	c.clusterSection().set("endpoint", net.JoinHostPort(host, port))
	if direct {
		return
	}
	if host == c.settings.login.Address && len(c.masters) > 1 {
		c.settings.entry = "" // a virtual IP is not the SSH address of one node
	}
	c.note("kinstall does not manage the endpoint %s. Keep it working, and make sure that new nodes can reach it.", c.kubeadm.ControlPlaneEndpoint)
	// An external load balancer must reach all API servers, but a VIP on their own port leads to one.
	addresses := []string{host}
	for _, n := range c.masters {
		addresses = append(addresses, strings.Fields(n.Output[EndpointAddresses])...)
	}
	holdsVIP := func(n *node) bool {
		return n.kubeVIP != "" || slices.ContainsFunc(addresses, func(a string) bool { return strings.Contains(n.Output[Addresses], " "+a+"/") })
	}
	if len(c.masters) == 1 && c.masters[0].kubeVIP == "" || port != strconv.Itoa(inventory.APIPort) || !slices.ContainsFunc(c.masters, holdsVIP) {
		c.tree.child("load_balancer", "external").required = true
	}
}

func (c *converter) host(n *node) {
	b := n.block
	c.tree.blocks = append(c.tree.blocks, b)
	if name := n.NodeName(); name != n.Name {
		c.refuse(n, "Check the node's SSH address, and the kubelet's --hostname-override.", "The kubelet on this machine has the node name %q.", name)
	}
	b.set("address", n.address.String())
	if all := nodeAddresses(n.Node); c.dualStack {
		if i := slices.IndexFunc(all, netip.Addr.Is6); i >= 0 {
			b.set("address_v6", all[i].String())
		}
	}
	roles := []string{"worker"}
	if n.isMaster() {
		roles = []string{"control-plane"}
	}
	if n.pods[etcd] != nil {
		roles = slices.Insert(roles, 0, "etcd")
	}
	b.set("roles", roles)
	if !strings.EqualFold(n.Hostname, n.Name) {
		b.set("hostname", n.Hostname)
	}
	b.setUnless("architecture", n.Status.NodeInfo.Architecture, "amd64")
	subnets := n.Spec.PodCIDRs
	if len(subnets) == 0 && n.Spec.PodCIDR != "" {
		subnets = []string{n.Spec.PodCIDR}
	}
	for i, subnet := range subnets[:min(2, len(subnets))] {
		b.set([]string{"pod_subnet", "pod_subnet_v6"}[i], subnet)
	}
	if len(subnets) == 0 {
		c.note("Nodes without a podCIDR get one from the lock file. A CNI with its own address pools ignores it.")
	}

	labels, controllers := map[string]any{}, labelControllers(n.ManagedFields)
	for _, key := range sortedKeys(n.Labels) {
		switch {
		case automaticLabel.MatchString(key):
		case controllers[key] != "" && key != controlPlaneLabel:
			c.note("The node labels that %s maintains stay on the nodes, and are not in the inventory.", controllers[key])
		default:
			labels[key] = n.Labels[key]
		}
	}
	taints, usual := []string{}, []string{}
	if n.isMaster() {
		usual = []string{controlPlaneLabel + ":NoSchedule"}
		if value, ok := labels[controlPlaneLabel]; !ok {
			labels[controlPlaneLabel] = nil
		} else if value == "" {
			delete(labels, controlPlaneLabel)
		}
	}
	b.set("labels", labels)
	for _, t := range n.Spec.Taints {
		if !automaticTaint.MatchString(t.Key) {
			taints = append(taints, inventory.Taint{Key: t.Key, Value: t.Value, Effect: string(t.Effect)}.String())
		}
	}
	if !slices.Equal(taints, usual) {
		b.set("taints", taints)
	}
}

// labelControllers maps labels to their field manager, unless that is a tool with which an
// administrator sets labels.
func labelControllers(entries []metav1.ManagedFieldsEntry) map[string]string {
	controllers := map[string]string{}
	for _, entry := range entries {
		if entry.FieldsV1 == nil || slices.Contains([]string{"kubectl", "kubeadm", "kubelet"}, strings.Split(entry.Manager, "-")[0]) {
			continue
		}
		text, _ := entry.FieldsV1.MarshalJSON() // returns the bytes that were read
		fields, _ := parseLeaves(text)
		for key := range fields.cut(at("f:metadata", "f:labels")) {
			controllers[strings.TrimPrefix(key, "f:")] = entry.Manager
		}
	}
	return controllers
}
