package convert

import (
	"cmp"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	kubeletv1beta1 "k8s.io/kubelet/config/v1beta1"

	"github.com/kinstall/kinstall/plan/inventory"
)

// readKubelet reads the flags of the running kubelet, its configuration file and its drop-in files.
func (c *converter) readKubelet(n *node) {
	process, runs := n.Services["kubelet"]
	var odd []string
	n.flags, odd = parseFlags(process.Args)
	n.kubelet = leaves{}
	if !runs {
		c.refuse(n, "Start it, or remove the node from the cluster.", "kubelet.service is not running.")
		return
	}
	c.reportOdd(n, "kubelet", odd)
	c.reportEnvironment(n, "kubelet", process.environment())
	files := []string{n.flags["config"]}
	if dir := n.flags["config-dir"]; dir != "" {
		files = append(files, n.glob(path.Join(dir, "*.conf"))...)
	}
	for _, file := range files {
		content, found := n.read(file)
		settings, ok := parseLeaves(content)
		if !found || !ok {
			c.refuse(n, "Repair the file, or the kubelet's --config.", "The kubelet's configuration %q is missing or invalid.", file)
		}
		maps.Copy(n.kubelet, settings)
	}
}

const kubeletConfig = "/var/lib/kubelet/config.yaml"

// readRunningKubelet records the configuration that a kubelet has reported. It differs from the file
// if that was edited after the kubelet's start.
func (c *converter) readRunningKubelet(n *node, configz []byte) {
	document, _ := parseLeaves(configz)
	values := document.cut("kubeletconfig")
	if len(values) == 0 {
		c.note("The API server did not get the effective configuration of every kubelet, so the import has derived it from the files.")
		return
	}
	// These settings move or have the same effect, and a flag overrides the file before and after.
	ignored := strings.Fields("resolvconf tlscertfile tlsprivatekeyfile containerruntimeendpoint registerwithtaints")
	for flag := range n.flags {
		ignored = append(ignored, strings.ReplaceAll(flag, "-", ""))
	}
	maps.DeleteFunc(values, func(key string, _ any) bool {
		name, _, _ := strings.Cut(key, separator)
		return slices.Contains(ignored, strings.ToLower(name))
	})
	c.running = append(c.running, runningConfig{n.Name, kubeletConfig, "the kubelet", values, func(content []byte) leaves {
		settings, _ := parseLeaves(content)
		return settings
	}})
}

// dnsAddress returns the tenth address of the service network.
func (c *converter) dnsAddress() netip.Addr {
	address := c.serviceCIDR.Masked().Addr()
	for range 10 {
		address = address.Next()
	}
	return address
}

func (c *converter) kubelets() {
	b := c.tree.child("kubelet", "")
	if c.agreed(c.nodes, "kubelet.serving_certificates", "The kubelet's serverTLSBootstrap", func(n *node) string {
		return cmp.Or(n.flags["rotate-server-certificates"], n.kubelet.text("serverTLSBootstrap"), "false")
	}) == "true" {
		b.set("serving_certificates", inventory.CertificatesRequested)
	}
	var allArgs, allSettings []leaves
	for _, n := range c.nodes {
		if version := versionIn(n.Status.NodeInfo.KubeletVersion); version != c.version {
			c.refuse(n, "Install the same version of the kubelet package.", "The kubelet has version %s, but the inventory has one version for the cluster, %s.", version, c.version)
		}
		args, settings := c.kubelet(n)
		c.expected = append(c.expected, expectation{host: n.Name, path: kubeletConfig, prefix: "kubelet.settings", values: maps.Clone(settings)})
		allArgs, allSettings = append(allArgs, args), append(allSettings, settings)
	}
	b.set("args", hoist(allArgs).nested())
	b.set("settings", hoist(allSettings).nested())
	for i, n := range c.nodes {
		n.block.child("kubelet", "").set("args", allArgs[i].nested())
		n.block.child("kubelet", "").set("settings", allSettings[i].nested())
	}
}

func (c *converter) kubelet(n *node) (args, settings leaves) {
	flags := maps.Clone(n.flags)
	// The host block, the runtime block and the cluster block express these flags.
	for _, name := range strings.Fields(`config config-dir kubeconfig bootstrap-kubeconfig hostname-override node-ip node-labels register-with-taints
		cgroup-driver pod-infra-container-image cluster-domain rotate-server-certificates`) {
		delete(flags, name)
	}
	dropDefaults(flags, map[string]string{
		"root-dir": "/var/lib/kubelet", "cert-dir": "/var/lib/kubelet/pki", "rotate-certificates": "true", "read-only-port": "0",
		"anonymous-auth": "false", "authorization-mode": "Webhook", "authentication-token-webhook": "true", "client-ca-file": pkiDir + "/ca.crt", "pod-manifest-path": manifestDir,
	})
	settings = maps.Clone(n.kubelet)
	if servers := take(flags, "cluster-dns"); servers != "" {
		var list []any
		for _, server := range strings.Split(servers, ",") {
			list = append(list, server)
		}
		settings["clusterDNS"] = list
	}
	if swap := cmp.Or(take(flags, "fail-swap-on"), settings.text("failSwapOn")); swap == "false" {
		c.tree.child("preparation", "").set("swap", "keep")
	}
	switch endpoint := cmp.Or(take(flags, "container-runtime-endpoint"), settings.text("containerRuntimeEndpoint")); strings.TrimPrefix(strings.TrimPrefix(endpoint, "unix://"), "/var") {
	case "", "/run/containerd/containerd.sock":
	default:
		c.refuse(n, "Use the runtime's default socket.", "The kubelet uses the runtime at %s.", endpoint)
	}
	for _, key := range strings.Fields("apiVersion kind cgroupDriver clusterDomain containerRuntimeEndpoint failSwapOn serverTLSBootstrap registerWithTaints") {
		delete(settings, key)
	}
	settings = settings.without(zeroLeaves(kubeletv1beta1.KubeletConfiguration{}), leaves{
		at("authentication", "anonymous", "enabled"): false, at("authentication", "webhook", "enabled"): true, at("authentication", "x509", "clientCAFile"): pkiDir + "/ca.crt",
		at("authorization", "mode"): "Webhook", "clusterDNS": []any{c.dnsAddress().String()}, "healthzBindAddress": "127.0.0.1", "healthzPort": int64(10248),
		"rotateCertificates": true, "staticPodPath": manifestDir, "readOnlyPort": int64(0), "port": int64(10250),
	})
	// The kubelet's unit selects systemd-resolved's file if the host uses its stub resolver.
	if resolver, _ := n.read("/etc/resolv.conf"); strings.Contains("\n"+string(resolver), "\nnameserver 127.0.0.53") {
		settings = settings.without(leaves{"resolvConf": "/run/systemd/resolve/resolv.conf"})
	}
	args, settings = c.withoutSecrets(n, "kubelet.args", flagLeaves(flags)), c.withoutSecrets(n, "kubelet.settings", settings)
	for _, l := range []leaves{args, settings} {
		for _, key := range sortedKeys(l) {
			if strings.HasPrefix(key, "image-credential-provider") || key == "resolvConf" || key == "resolv-conf" {
				c.note("The kubelet reads %s on the host. Provide it on each new node.", l.text(key))
			}
		}
	}
	return args, settings
}
