package component

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// A setting is a name and a value. Templates iterate over lists of settings.
type setting struct{ Name, Value string }

// The settings function merges maps of settings and sorts the result by name. Later maps take
// precedence.
func settings(tables ...map[string]string) []setting {
	merged := map[string]string{}
	for _, table := range tables {
		maps.Copy(merged, table)
	}
	list := make([]setting, 0, len(merged))
	for _, name := range slices.Sorted(maps.Keys(merged)) {
		list = append(list, setting{name, merged[name]})
	}
	return list
}

// prepare adds a host's prerequisites: its hostname, /etc/hosts entries, kernel settings, packages
// and directories. A host gets only the prerequisites that its roles need.
func (c *Compiler) prepare(h inventory.Host) {
	inv := c.Inventory
	if inv.Preparation.SetHostname {
		c.Add(h.Name, resource.Hostname{Name: h.MachineName()})
	}
	if inv.Preparation.Swap == "off" && (h.IsNode() || h.Has(inventory.RoleEtcd)) {
		// The drop-in stops systemd from activating swap again.
		c.Add(h.Name, resource.SwapOff{}, model.IDOf(h.Name, c.file(h.Name, resource.SwapDropIn, nil)))
	}
	var tools []model.StepID // the steps that install the host's packages, which provide modprobe and sysctl
	if h.RunsContainers() {
		tools = c.packages(h.Name, c.hostPackages(h)...)
	}
	modules := c.modules(h)
	var loaded []model.StepID
	for _, m := range modules {
		loaded = append(loaded, c.Add(h.Name, resource.Module{Name: m}, tools))
	}
	if len(modules) > 0 {
		c.file(h.Name, "/etc/modules-load.d/kinstall.conf", map[string]any{"Modules": modules})
	}
	// Kernel parameters are set after the modules are loaded, because the net.bridge parameters
	// exist only with br_netfilter.
	sysctls := c.sysctls(h)
	var live []model.StepID
	for _, s := range sysctls {
		live = append(live, c.Add(h.Name, s, tools, loaded))
	}
	// Write the boot configuration only after the values are in effect and the host is still
	// reachable.
	for _, file := range []struct {
		path    string
		atLeast bool
	}{{layout.SysctlMinimumFile, true}, {layout.SysctlFile, false}} {
		held := slices.DeleteFunc(slices.Clone(sysctls), func(s resource.Sysctl) bool { return s.AtLeast != file.atLeast })
		if len(held) > 0 {
			c.file(h.Name, file.path, map[string]any{"Sysctls": held}, live)
		}
	}

	for _, d := range directories(inv) {
		if d.on(inv, h) {
			c.directory(h.Name, d.path, d.mode)
		}
	}
	// Write the repair timer's copy of the /etc/hosts entries before /etc/hosts itself. Otherwise
	// the timer could restore the old entries from the old copy.
	//
	// The /etc/hosts step also waits for the drop-ins that disable the host's proxies. Every
	// cluster component waits for /etc/hosts, so none starts without its drop-in.
	c.Add(h.Name, c.names, model.IDOf(h.Name, c.shared(h.Name, c.namesCopy)), c.noProxyDropIn(h))
	c.firewalld(h)
	c.repair(h)
	if h.RunsContainers() {
		c.leaveAlone(h)
	}
	if h.Has(inventory.RoleEtcd) {
		c.Add(h.Name, etcdDirectory(inv), c.parents(h.Name, inv.Etcd.DataDir))
	}
}

// hostsBlock returns the /etc/hosts block with which every host resolves the other hosts and the
// API endpoint without a DNS server.
func (c *Compiler) hostsBlock() resource.Block {
	content := c.Templates.Render("etc/hosts", map[string]any{"Lines": c.HostLines()})
	return resource.Block{Path: "/etc/hosts", Name: "hosts", Content: string(content)}.WithDigests()
}

type hostLine struct{ Address, Name string }

// HostLines returns the entries for all hosts and the endpoint, sorted by name.
func (c *Compiler) HostLines() []hostLine {
	var lines []hostLine
	endpoint := c.Inventory.Cluster.Endpoint
	_, isHost := c.Inventory.Host(endpoint.Host)
	for _, h := range c.Inventory.Hosts {
		lines = append(lines, hostLine{h.Address.String(), h.Name})
		if h.Hostname != "" && !strings.EqualFold(h.Hostname, h.Name) { // sudo resolves the machine's own hostname
			lines = append(lines, hostLine{h.Address.String(), h.Hostname})
		}
	}
	if endpoint.Address.IsValid() && endpoint.Host != endpoint.Address.String() && !isHost {
		lines = append(lines, hostLine{endpoint.Address.String(), endpoint.Host})
	}
	slices.SortFunc(lines, func(a, b hostLine) int { return strings.Compare(a.Name, b.Name) })
	return lines
}

// The modules method returns the kernel modules for container file systems, bridges and
// kube-proxy's mode.
func (c *Compiler) modules(h inventory.Host) []string {
	if !h.RunsContainers() {
		return nil
	}
	modules := []string{"br_netfilter", "overlay"}
	if h.IsNode() && c.Inventory.KubeProxy.Mode == ProxyIPVS {
		modules = append(modules, "ip_vs", "ip_vs_rr", "ip_vs_sh", "ip_vs_wrr", "nf_conntrack")
	}
	modules = append(modules, OpenVSwitchModules(c.Inventory.Network)...)
	return modules
}

// nodeMinimums holds minimum values for the inotify limits, which a container host quickly reaches.
// Each limit applies to all processes of a user together, even for root.
//
// The default of 128 inotify instances is used up by the kubelet, containerd, its shims, systemd
// and a few dozen containers. Further processes then fail with "too many open files", and the
// kubelet starts no static pods. kops and the EKS and GKE images also set 8192.
//
// The kernel's default limit on watches grows with the memory size, up to 1048576. kinstall uses
// that maximum, because a smaller value would lower the limit on a large machine. A high limit is
// harmless, because only existing watches use memory.
var nodeMinimums = map[string]string{
	"fs.inotify.max_user_instances": "8192",
	"fs.inotify.max_user_watches":   "1048576",
}

// sysctls returns the kernel parameters that containers need, and the additional parameters from
// the inventory. Inventory validation rejects a value that conflicts with a required parameter.
func (c *Compiler) sysctls(h inventory.Host) []resource.Sysctl {
	var node, minimums map[string]string
	if h.RunsContainers() {
		minimums = nodeMinimums
		node = map[string]string{}
		for _, s := range c.Inventory.ContainerSysctls() {
			node[s.Name] = s.Value
		}
		if h.IsNode() {
			for _, s := range c.Inventory.KubeletSysctls(h.Kubelet) {
				node[s.Name] = s.Value
			}
		}
	}
	var tables []map[string]string
	for _, s := range c.Inventory.Steps {
		if c.hasStep(h, s) {
			tables = append(tables, s.Sysctls)
		}
	}
	tables = append(tables, node, c.Inventory.Preparation.Sysctls)
	exact := settings(tables...)
	var all []resource.Sysctl
	for _, s := range settings(slices.Insert(tables, 0, minimums)...) {
		all = append(all, resource.Sysctl{Key: s.Name, Value: s.Value, AtLeast: !slices.Contains(exact, s)})
	}
	return all
}

func (c *Compiler) sysctlSteps(h inventory.Host) []model.StepID {
	var steps []model.StepID
	for _, s := range c.sysctls(h) {
		steps = append(steps, model.IDOf(h.Name, s)...)
	}
	return steps
}

// hostPackages returns the packages of a host that runs containers. A host without a kubelet needs
// only the tools that kinstall itself calls.
func (c *Compiler) hostPackages(h inventory.Host) []string {
	if h.IsNode() {
		return c.nodePackages()
	}
	return []string{"iproute2", "iptables", layout.PingPackage, "kmod", "procps"}
}

// nodePackages returns the packages whose tools the kubelet, kube-proxy, CNI plugins and kinstall
// call on a node.
func (c *Compiler) nodePackages() []string {
	packages := []string{"conntrack", "ethtool", "iproute2", "iptables", layout.PingPackage, "kmod", "procps", "socat"}
	switch c.Inventory.KubeProxy.Mode {
	case ProxyNFTables:
		packages = append(packages, "nftables")
	case ProxyIPVS:
		packages = append(packages, "ipset", "ipvsadm")
	}
	return packages
}

// Condition selects the hosts that a table row applies to.
type Condition func(*inventory.Inventory, inventory.Host) bool

// The directory type describes one of the directories that kinstall creates on hosts.
type directory struct {
	path string
	mode uint32
	on   Condition
}

// directories lists the directories that several components share, or that a component
// does not create itself. Parents come first. kinstall creates the directories early, so that no
// component creates them with another mode.
func directories(inv *inventory.Inventory) []directory {
	return []directory{
		{"/etc/kubernetes", 0o755, hasPKI},
		{layout.PKIDir, 0o755, hasPKI},
		{layout.PKIDir + "/etcd", 0o755, AnyOf(OnEtcd, OnControlPlane, OnFlannelEtcd)},
		{layout.ManifestDirectory, 0o755, OnControlPlane},
		{layout.APIServerDirectory, 0o700, OnControlPlane},
		{"/etc/etcd", 0o755, OnEtcd},
		{path.Dir(RuntimeOf(inv).Config), 0o755, OnContainers},
		{"/root/.docker", 0o700, onDockerAlone},
		{"/opt/cni", 0o755, OnCNI},
		{"/opt/cni/bin", 0o755, OnCNI},
		{"/etc/cni", 0o755, OnBridgedCNI},
		{"/etc/cni/net.d", 0o755, OnBridgedCNI},
		{"/usr/local/lib/kinstall", 0o755, everywhere},
		{"/etc/flannel", 0o755, OnFlannelEtcd},
		{"/etc/kinstall", 0o755, everywhere},
		{"/var/lib/kubelet", 0o750, OnNodes},
		{"/var/lib/kubelet/pki", 0o755, OnNodes},
		// The kubelet would create this directory with its parent's SELinux label, on which Debian's
		// policy allows no mounts.
		{"/var/lib/kubelet/pods", 0o750, OnNodes},
		{"/var/lib/kube-proxy", 0o755, OnProxied},
	}
}

func everywhere(*inventory.Inventory, inventory.Host) bool { return true }

// OnEtcd selects the etcd members.
func OnEtcd(_ *inventory.Inventory, h inventory.Host) bool { return h.Has(inventory.RoleEtcd) }

// OnControlPlane selects the control-plane nodes.
func OnControlPlane(_ *inventory.Inventory, h inventory.Host) bool {
	return h.Has(inventory.RoleMaster)
}

// OnNodes selects the Kubernetes nodes.
func OnNodes(_ *inventory.Inventory, h inventory.Host) bool { return h.IsNode() }

// onPlannedNodes matches nodes whose kubelet client certificate kinstall renews.
func onPlannedNodes(inv *inventory.Inventory, h inventory.Host) bool {
	return h.IsNode() && inv.Kubelet.Certificates == inventory.CertificatesPlanned
}

// onPlannedServing matches nodes whose kubelet serving certificate kinstall renews.
func onPlannedServing(inv *inventory.Inventory, h inventory.Host) bool {
	return h.IsNode() && inv.Kubelet.ServingCertificates == inventory.CertificatesPlanned
}

// OnContainers selects the hosts that run containers.
func OnContainers(_ *inventory.Inventory, h inventory.Host) bool { return h.RunsContainers() }

// OnContainerd selects the hosts that run containerd.
func OnContainerd(inv *inventory.Inventory, h inventory.Host) bool {
	return h.RunsContainers() && inv.Runtime.Kind == inventory.RuntimeContainerd
}

// OnDocker selects the hosts that run Docker.
func OnDocker(inv *inventory.Inventory, h inventory.Host) bool {
	return h.RunsContainers() && inv.Runtime.Kind == inventory.RuntimeDocker
}

// onDockerAlone selects the hosts that run Docker without a kubelet and that have registry
// credentials.
func onDockerAlone(inv *inventory.Inventory, h inventory.Host) bool {
	return OnDocker(inv, h) && !h.IsNode() &&
		slices.ContainsFunc(h.Runtime.Registries, func(r *inventory.Registry) bool { return r.PasswordFile != "" })
}

// OnCNI matches hosts whose containers get their network from CNI plugins and not from the runtime.
func OnCNI(inv *inventory.Inventory, h inventory.Host) bool {
	return h.IsNode() || h.RunsContainers() && RuntimeOf(inv).Bridge == ""
}

// OnBridged matches hosts whose containers have a subnet of the pod network.
func OnBridged(inv *inventory.Inventory, h inventory.Host) bool {
	return h.RunsContainers() && inv.Network.Bridged()
}

// OnBridgedCNI selects the hosts on which a CNI plugin attaches pods to kinstall's bridge.
func OnBridgedCNI(inv *inventory.Inventory, h inventory.Host) bool {
	return OnBridged(inv, h) && OnCNI(inv, h)
}

// OnProxied selects the hosts that run kube-proxy.
func OnProxied(inv *inventory.Inventory, h inventory.Host) bool {
	return h.IsNode() && inv.KubeProxy.Mode != ProxyNone
}

func hasPKI(inv *inventory.Inventory, h inventory.Host) bool {
	return AnyOf(OnNodes, OnEtcd, OnFlannelEtcd)(inv, h)
}

// AnyOf selects the hosts that satisfy at least one condition.
func AnyOf(conditions ...Condition) Condition {
	return func(inv *inventory.Inventory, h inventory.Host) bool {
		return slices.ContainsFunc(conditions, func(on Condition) bool { return on(inv, h) })
	}
}
