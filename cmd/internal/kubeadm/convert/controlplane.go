package convert

import (
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
)

// essentialFlags are the flags and settings whose loss would make data, credentials or nodes
// unusable. If the inventory can't express one, the user can't accept that.
var essentialFlags = strings.Fields(`secure-port etcd-prefix etcd-servers-overrides etcd-cafile client-ca-file service-account-issuer service-account-key-file
	service-account-signing-key-file service-account-private-key-file cluster-signing-cert-file cluster-signing-key-file encryption-provider-config
	name initial-advertise-peer-urls advertise-client-urls trusted-ca-file peer-trusted-ca-file wal-dir config-file root-dir cert-dir staticPodPath pod-manifest-path`)

// A component is the conversion of one static pod on one node. Its blocks are in a tree of their
// own, so that the nodes can be compared.
type component struct {
	*converter
	node   *node
	pod    *pod
	prefix string
	root   *block
	args   map[string]string
	// consumed holds the paths on the host whose content is now in the inventory's files.
	consumed map[string]bool
	// logMount is the mount that the audit block replaces.
	logMount *mount
}

func (c *converter) controlPlane() {
	for _, name := range []string{apiServer, controllerManager, scheduler} {
		var nodes []*node
		var args []leaves
		var first *component
		for _, n := range c.masters {
			p := n.pods[name]
			if p == nil {
				continue
			}
			k := &component{converter: c, node: n, pod: p, prefix: blockOf(name), root: &block{}, args: maps.Clone(p.flags), consumed: map[string]bool{}}
			k.root.child(k.prefix, "")
			saved := maps.Clone(c.Files)
			k.convert(name)
			nodes, args = append(nodes, n), append(args, c.withoutSecrets(n, k.prefix+".args", flagLeaves(k.args)))
			if first == nil {
				first = k
				continue
			}
			c.Files = saved // the inventory has the first node's files
			k.compare(first)
		}
		if first == nil {
			continue
		}
		agreed := c.agreedArgs(nodes, first.prefix, args)
		first.root.child(first.prefix, "").set("args", agreed.nested())
		c.tree.blocks = append(c.tree.blocks, first.root.blocks...)

		// These flags must have the same value afterwards, wherever the inventory sets them.
		expected := maps.Clone(agreed)
		for _, flag := range strings.Fields("service-account-issuer secure-port audit-log-maxage audit-log-maxbackup audit-log-maxsize bind-address") {
			if value, ok := first.pod.flags[flag]; ok && (flag != "bind-address" || name != apiServer) {
				expected[flag] = value
			}
		}
		c.expected = append(c.expected, expectation{host: first.node.Name, path: manifestPath(name), prefix: first.prefix + ".args", values: expected})
	}
}

// compare reports the blocks that differ from those of the first node. Files with different content
// have different names.
func (k *component) compare(first *component) {
	for _, b := range slices.Concat(first.root.blocks, k.root.blocks) {
		mine, other := k.root.find(b.kind, ""), first.root.find(b.kind, "")
		if reflect.DeepEqual(mine, other) {
			continue
		}
		id := b.kind + ":differs"
		if b.kind == "encryption" {
			id = ""
		}
		k.report(k.node, id, "Make the nodes agree. The inventory has one configuration for all control-plane nodes.", "The files, mounts or settings of the block %s differ from those on %s.", b.kind, first.node.Name)
	}
}

func (k *component) convert(name string) {
	if name == apiServer {
		k.apiServer()
	} else {
		k.controller(name)
	}
	k.root.child(k.prefix, "").set("env", k.env(k.node, name).nested())
	k.root.child(k.prefix, "").set("requests", k.pod.requests(name).nested())
	k.filesAndMounts(name)
}

func (k *component) apiServer() {
	for _, flag := range []string{"advertise-address", "service-cluster-ip-range", "etcd-servers"} {
		delete(k.args, flag) // converted with the cluster block and etcd
	}
	// kinstall issues its own certificate for etcd, so the pod needs no mount of the old files.
	for _, flag := range []string{"etcd-cafile", "etcd-certfile", "etcd-keyfile"} {
		if m, file := k.pod.resolve(take(k.args, flag)); m != nil && !inTree(file, pkiDir) {
			for _, name := range append(k.node.glob(m.hostPath+"/*"), file) {
				k.consumed[name] = true
			}
		}
	}
	dropDefaults(k.args, map[string]string{
		"allow-privileged": "true", "enable-bootstrap-token-auth": "true", "secure-port": "6443", "bind-address": "0.0.0.0", "etcd-prefix": "/registry",
		"client-ca-file": pkiDir + "/ca.crt", "tls-cert-file": pkiDir + "/apiserver.crt", "tls-private-key-file": pkiDir + "/apiserver.key",
		"kubelet-client-certificate": pkiDir + "/apiserver-kubelet-client.crt", "kubelet-client-key": pkiDir + "/apiserver-kubelet-client.key",
		"kubelet-certificate-authority": pkiDir + "/ca.crt", "kubelet-preferred-address-types": "InternalIP,ExternalIP,Hostname",
		"proxy-client-cert-file": pkiDir + "/front-proxy-client.crt", "proxy-client-key-file": pkiDir + "/front-proxy-client.key",
		"requestheader-allowed-names": "front-proxy-client", "requestheader-client-ca-file": pkiDir + "/front-proxy-ca.crt",
		"requestheader-extra-headers-prefix": "X-Remote-Extra-", "requestheader-group-headers": "X-Remote-Group", "requestheader-username-headers": "X-Remote-User",
		"service-account-issuer":   "https://kubernetes.default.svc." + k.domain,
		"service-account-key-file": pkiDir + "/sa.pub", "service-account-signing-key-file": pkiDir + "/sa.key",
	})
	dropDefaults(k.args, map[string]string{"bind-address": "::"})
	k.audit()
	k.authentication()
	k.authorization()
	k.admission()
	k.encryption()
}

func (k *component) controller(name string) {
	kubeconfig := "/etc/kubernetes/" + strings.TrimPrefix(name, "kube-") + ".conf"
	dropDefaults(k.args, map[string]string{"kubeconfig": kubeconfig, "authentication-kubeconfig": kubeconfig, "authorization-kubeconfig": kubeconfig, "leader-elect": "true"})
	if !k.exposeMetrics { // metrics.expose changes the default
		dropDefaults(k.args, map[string]string{"bind-address": "127.0.0.1"})
	}
	if k.args["bind-address"] == k.node.address.String() {
		k.report(k.node, k.prefix+".args.bind-address", "Accept that it listens on all addresses, or set --bind-address=127.0.0.1.", "%s listens on its node's address, but args are the same on all control-plane nodes.", name)
		k.args["bind-address"] = "0.0.0.0"
	}
	if name == scheduler {
		return
	}
	for _, flag := range strings.Fields("cluster-name allocate-node-cidrs cluster-cidr service-cluster-ip-range node-cidr-mask-size node-cidr-mask-size-ipv4 node-cidr-mask-size-ipv6") {
		delete(k.args, flag) // converted with the cluster block
	}
	dropDefaults(k.args, map[string]string{
		"client-ca-file": pkiDir + "/ca.crt", "root-ca-file": pkiDir + "/ca.crt", "requestheader-client-ca-file": pkiDir + "/front-proxy-ca.crt",
		"cluster-signing-cert-file": pkiDir + "/ca.crt", "cluster-signing-key-file": pkiDir + "/ca.key", "service-account-private-key-file": pkiDir + "/sa.key",
		"controllers": "*,bootstrapsigner,tokencleaner", "use-service-account-credentials": "true",
	})
	dropDefaults(k.args, map[string]string{"cluster-signing-cert-file": "", "cluster-signing-key-file": ""}) // an external CA
}

// read returns the content of a file in the pod, and marks the file as consumed.
func (k *component) read(name string) ([]byte, bool) {
	_, hostPath := k.pod.resolve(name)
	content, ok := k.node.read(hostPath)
	if !ok {
		k.refuse(k.node, "Restore the file, and mount it from the host.", "%s reads %s, which is not a readable file of at most 1 MiB on the host.", k.prefix, name)
	}
	k.consumed[hostPath] = true
	return content, ok
}

// The mounts that kubeadm adds by itself.
var (
	trustMounts   = strings.Fields("/etc/ssl/certs /etc/ca-certificates /etc/pki /etc/pki/ca-trust /etc/pki/tls/certs /usr/share/ca-certificates /usr/local/share/ca-certificates")
	kubeadmMounts = strings.Fields(pkiDir + " /etc/kubernetes/controller-manager.conf /etc/kubernetes/scheduler.conf")
)

const (
	flexVolumeDir = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec"
	extraDir      = "/etc/kubernetes/extra"
)

// reserved reports whether a path overlaps the mounts that kinstall adds to the pod.
func reserved(name string) bool {
	return slices.ContainsFunc([]string{pkiDir, "/etc/kubernetes/apiserver", "/etc/kubernetes/encryption", "/etc/ssl/certs", "/etc/pki/ca-trust", "/etc/pki/tls/certs", "/var/run/kmsplugin"},
		func(tree string) bool { return inTree(name, tree) || inTree(tree, name) })
}

// filesAndMounts converts the files that the remaining flags name, and the mounts. A file becomes a
// file block where possible, so that new control-plane nodes get it too. A mount stays if it has
// other content.
func (k *component) filesAndMounts(name string) {
	b := k.root.child(k.prefix, "")
	byFlag := map[string][]byte{}
	for _, flag := range sortedKeys(k.args) {
		if !path.IsAbs(k.args[flag]) || slices.Contains(essentialFlags, flag) || flag == "audit-log-path" || flag == "log-file" {
			continue
		}
		if _, hostPath := k.pod.resolve(k.args[flag]); k.node.stat(hostPath).Kind == KindFile {
			content, _ := k.read(k.args[flag])
			byFlag[flag] = k.embedded(k.args[flag], content)
		}
	}
	var kept []*mount
	for _, m := range k.pod.mounts {
		if m == k.logMount || m.path == m.hostPath && (slices.Contains(trustMounts, m.path) || slices.Contains(kubeadmMounts, m.path)) {
			continue
		}
		entry := k.node.stat(m.hostPath)
		unused := slices.ContainsFunc(entry.Names, func(file string) bool { return !k.consumed[path.Join(m.hostPath, file)] })
		used := slices.ContainsFunc(sortedKeys(k.consumed), func(file string) bool { return inTree(file, m.hostPath) })
		logged, _ := k.pod.resolve(k.args["audit-log-path"])
		switch {
		case m != logged && used && (!unused || reserved(m.path)):
			continue
		case m.path == flexVolumeDir && len(entry.Names) == 0, m.path == "/var/run/kmsplugin" && m.hostPath == m.path && k.root.find("encryption", "") != nil:
			continue
		}
		kept = append(kept, m)
		mounted := b.child("mount", m.path)
		mounted.required = true
		mounted.setUnless("host_path", m.hostPath, m.path)
		switch entry.Kind {
		case KindFile, KindOther:
			mounted.set("type", "file")
		case KindSocket:
			mounted.set("type", "socket")
		default:
			if m.create {
				mounted.set("create", true)
			}
		}
		if m.writable {
			mounted.set("writable", true)
		}
		k.note("%s mounts %s from the host. Provide it on each new control-plane node.", name, m.hostPath)
	}
	for _, flag := range sortedKeys(byFlag) {
		file, content := path.Clean(k.args[flag]), byFlag[flag]
		m, _ := k.pod.resolve(file)
		if slices.Contains(kept, m) && (name != scheduler || flag != "config") {
			continue
		}
		secret := !public(content)
		source := k.save(file, content, secret)
		if reserved(file) || slices.Contains(kept, m) {
			file = extraDir + "/" + path.Base(source)
		}
		k.args[flag] = file
		b.child("file", file).set("source", source)
		if secret {
			b.child("file", file).set("sensitive", true)
		}
	}
}

// public reports whether a file is of a type that holds no credentials.
func public(content []byte) bool {
	text := strings.TrimSpace(string(content))
	document, _ := parseLeaves(content)
	return strings.HasPrefix(text, "-----BEGIN CERTIFICATE") && !strings.Contains(text, "PRIVATE KEY") ||
		slices.Contains([]string{"Policy", "TracingConfiguration"}, document.text("kind")) ||
		document.text("kind") == "KubeSchedulerConfiguration" && !strings.Contains(text, "keyData")
}
