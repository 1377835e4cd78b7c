package convert

import (
	"maps"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// EtcdHosts returns the addresses at which a control-plane node's API server uses etcd on machines
// that are not nodes.
func EtcdHosts(entry *Host, nodes []corev1.Node) []netip.Addr {
	content, _ := entry.read(manifestPath(apiServer))
	p, err := parsePod(content)
	if err != nil {
		return nil
	}
	var all []netip.Addr
	for server := range strings.SplitSeq(p.flags["etcd-servers"], ",") {
		parsed, err := url.Parse(server)
		if err != nil {
			continue
		}
		address, err := netip.ParseAddr(parsed.Hostname())
		isNode := func(n corev1.Node) bool { return slices.Contains(nodeAddresses(n), address) }
		if err == nil && !address.IsLoopback() && address.String() != p.flags["advertise-address"] && !slices.ContainsFunc(nodes, isNode) && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// findMembers finds etcd's members: kubeadm's static pods, and the units etcd.service that the API
// servers use. It adds a host block for each member that is not a node.
func (c *converter) findMembers() {
	servers := strings.Split(c.flagsOf(apiServer)["etcd-servers"], ",")
	for _, n := range c.nodes {
		if _, runs := n.Services[etcd]; runs && n.pods[etcd] == nil && slices.Contains(servers, etcdURL(n.address, 2379)) {
			n.pods[etcd] = c.unitAsPod(n)
		}
		if n.pods[etcd] != nil {
			c.members = append(c.members, n)
		}
	}
	for _, address := range slices.SortedFunc(maps.Keys(c.cluster.EtcdHosts), netip.Addr.Compare) {
		n := &node{Host: c.cluster.EtcdHosts[address], address: address, pods: map[string]*pod{}}
		n.Name = address.String()
		content, _ := n.read(manifestPath(etcd))
		p, err := parsePod(content)
		if _, runs := n.Services[etcd]; runs {
			p = c.unitAsPod(n)
		} else if err == nil {
			c.checkPod(n, etcd, p)
			c.note("The kubelet and the container runtime of an etcd host stay as they are. After you finalize the migration, etcd no longer needs them.")
		} else {
			c.refuse(n, "Run etcd in one of these ways, and list each member's own address in the API servers' --etcd-servers.", "etcd runs neither as etcd.service nor from %s.", manifestPath(etcd))
			continue
		}
		n.Name, n.pods[etcd] = p.flags["name"], p
		n.block = &block{kind: "host", label: n.Name}
		n.block.set("address", address.String())
		n.block.set("roles", []string{"etcd"})
		if !strings.EqualFold(n.Hostname, n.Name) {
			n.block.set("hostname", n.Hostname)
		}
		if strings.TrimSpace(n.Output[Machine]) == "aarch64" {
			n.block.set("architecture", "arm64")
		}
		c.members, c.etcdHosts = append(c.members, n), append(c.etcdHosts, n.block)
	}
}

// unitAsPod describes etcd.service as a pod that mounts the whole host.
func (c *converter) unitAsPod(n *node) *pod {
	process, container := n.Services[etcd], corev1.Container{Image: "etcd:" + versionIn(n.Output[EtcdVersion])}
	p := &pod{mounts: []*mount{{path: "/", hostPath: "/"}}}
	p.flags, p.odd = parseFlags(process.Args)
	c.reportOdd(n, etcd, p.odd)
	variables := process.environment()
	for _, name := range sortedKeys(variables) {
		rest, isFlag := strings.CutPrefix(name, "ETCD_")
		if flag := strings.ReplaceAll(strings.ToLower(rest), "_", "-"); !isFlag {
			container.Env = append(container.Env, corev1.EnvVar{Name: name, Value: strings.ReplaceAll(variables[name], "$", "$$")})
		} else if _, set := p.flags[flag]; !set {
			p.flags[flag] = variables[name]
		}
	}
	if p.flags["config-file"] != "" {
		c.refuse(n, "Move its settings into flags or ETCD_ variables.", "etcd reads the configuration file %s.", p.flags["config-file"])
	}
	p.Spec.Containers = []corev1.Container{container}
	return p
}

// etcdFile returns the host's path of the file that a flag of a member names.
func (n *node) etcdFile(flag string) string {
	_, file := n.pods[etcd].resolve(n.pods[etcd].flags[flag])
	return file
}

// etcdCAFiles returns the places of the etcd CA's certificate (".crt") or key (".key"). A member has
// the key next to the certificate, with the name that kubeadm, OpenSSL or cfssl gives it.
func (c *converter) etcdCAFiles(suffix string) []hostFile {
	var files []hostFile
	for _, n := range c.members {
		file := n.etcdFile("trusted-ca-file")
		if suffix == ".crt" {
			files = append(files, hostFile{n, file})
		} else if base := strings.TrimSuffix(file, path.Ext(file)); file != "" {
			files = append(files, hostFile{n, base + ".key"}, hostFile{n, base + "-key.pem"})
		}
	}
	return append(files, c.pkiFiles("etcd/ca"+suffix)...)
}
