package convert

import (
	"maps"
	"slices"

	proxyv1alpha1 "k8s.io/kube-proxy/config/v1alpha1"
)

const proxyConfigKey = "config.conf"

func (c *converter) kubeProxy() {
	b := c.tree.child("kube_proxy", "")
	set := c.cluster.Proxy
	spec := set.Spec.Template.Spec
	if len(spec.Containers) == 0 {
		b.set("mode", "none")
		return
	}
	// Guides for CNIs that replace kube-proxy disable it with a selector that matches no node.
	if !slices.ContainsFunc(c.nodes, func(n *node) bool {
		return !slices.ContainsFunc(sortedKeys(spec.NodeSelector), func(key string) bool { value, ok := n.Labels[key]; return !ok || value != spec.NodeSelector[key] })
	}) {
		b.set("mode", "none")
		c.note("The DaemonSet kube-proxy selects no node, so the inventory has no kube-proxy.")
		return
	}
	container := spec.Containers[0]
	c.checkRepository(container.Image)
	if version := imageVersion(container.Image); version != c.version {
		c.report(nil, "kube_proxy.version", "Run `kubeadm upgrade apply phase addon kube-proxy`.", "kube-proxy has version %q, but the inventory has one version for the cluster, %s.", version, c.version)
	}
	usual := serverDefaults()
	maps.Copy(usual, leaves{
		"hostNetwork": true, "priorityClassName": "system-node-critical", "serviceAccount": "kube-proxy", "serviceAccountName": "kube-proxy",
		at("nodeSelector", "kubernetes.io/os"): "linux", at("container", "securityContext", "privileged"): true,
		"tolerations": []any{map[string]any{"operator": "Exists"}},
	})
	fields := slices.DeleteFunc(podDifferences(spec, usual), func(field string) bool { return field == "env.NODE_NAME" })
	flags, odd := parseFlags(slices.Concat(container.Command, container.Args))
	c.reportOdd(nil, "kube_proxy", odd)
	dropDefaults(flags, map[string]string{"config": "/var/lib/kube-proxy/config.conf", "hostname-override": "$(NODE_NAME)"})
	for _, name := range sortedKeys(flags) {
		fields = append(fields, "args."+name)
	}
	for _, m := range container.VolumeMounts {
		if !slices.Contains([]string{"/var/lib/kube-proxy", "/run/xtables.lock", "/lib/modules"}, m.MountPath) {
			fields = append(fields, "volumes."+m.Name)
		}
	}
	for _, field := range fields {
		c.report(nil, "kube_proxy."+field, "Remove it from the DaemonSet, or accept that the takeover removes it.", "The DaemonSet kube-proxy sets %s, but kinstall runs kube-proxy as a systemd unit on every node.", field)
	}

	settings, ok := parseLeaves([]byte(c.cluster.ProxyConfig.Data[proxyConfigKey]))
	if !ok || len(settings) == 0 {
		c.refuse(nil, "Repair it with `kubectl -n kube-system edit configmap kube-proxy`.", "The ConfigMap kube-proxy has no valid %s.", proxyConfigKey)
	}
	b.setUnless("mode", settings.take("mode"), "iptables")
	network := settings.take("clusterCIDR")
	for _, key := range []string{"apiVersion", "kind", at("clientConnection", "kubeconfig")} {
		delete(settings, key)
	}
	settings = c.withoutSecrets(nil, "kube_proxy.settings", settings.without(zeroLeaves(proxyv1alpha1.KubeProxyConfiguration{}), leaves{"bindAddress": "0.0.0.0"}))
	if c.exposeMetrics && settings["metricsBindAddress"] == nil { // metrics.expose changes the default
		settings["metricsBindAddress"] = "127.0.0.1:10249"
	}
	if network == "" { // a value would make kube-proxy masquerade the pods outside of it
		settings["clusterCIDR"] = ""
	}
	b.set("settings", settings.nested())
	settings["clusterCIDR"] = network
	c.expected = append(c.expected, expectation{host: c.nodes[0].Name, path: "/var/lib/kube-proxy/config.yaml", prefix: "kube_proxy.settings", values: settings})
}
