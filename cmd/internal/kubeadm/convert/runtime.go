package convert

import (
	"cmp"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

// nodeRuntime is the container runtime's configuration on one node.
type nodeRuntime struct {
	own      *block // attributes and nested blocks that a host block can override
	settings leaves
	sandbox  string
}

func runtimeOf(n *node) (kind, version string) {
	kind, version, _ = strings.Cut(n.Status.NodeInfo.ContainerRuntimeVersion, "://")
	return kind, versionIn(version)
}

// containerdLTS is the version that replaces containerd 1.7. containerd supports an upgrade from one
// long-term support release to the next.
const containerdLTS = "2.3.9"

func (c *converter) runtimes() {
	const kind = inventory.RuntimeContainerd // CheckNodes refuses the others
	b := c.tree.child("runtime", kind)
	b.required = true
	all := map[*node]nodeRuntime{}
	var settings []leaves
	for _, n := range c.nodes {
		r := nodeRuntime{own: &block{kind: "runtime"}}
		c.containerd(n, &r)
		c.proxy(n, kind, r.own)
		c.limits(n)
		all[n], settings = r, append(settings, c.withoutSecrets(n, "runtime.settings", r.settings))
	}
	output := func(key string) func(*node) string { return func(n *node) string { return versionIn(n.Output[key]) } }
	b.set("version", c.newest("version", "containerd", c.containerdVersion))
	b.set("runc_version", c.newest("runc_version", "runc", output(RuncVersion)))
	if version := output(CNIVersion)(c.nodes[0]); strings.HasPrefix(version, "1.") { // a CNI may install its own builds
		b.set("cni_version", version)
	}
	b.set("sandbox_image", c.agreed(c.nodes, "runtime.sandbox_image", "The sandbox image", func(n *node) string { return c.officialSandbox(all[n].sandbox) }))

	// What all nodes share goes into the top-level block.
	first := all[c.nodes[0]].own
	shared := func(same func(own *block) bool) bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return !same(all[n].own) })
	}
	for _, name := range first.names {
		if value := first.values[name]; shared(func(own *block) bool { return own.values[name] == value }) {
			b.set(name, value)
		}
	}
	for _, inner := range first.blocks {
		if shared(func(own *block) bool { return reflect.DeepEqual(own.find(inner.kind, inner.label), inner) }) {
			b.blocks = append(b.blocks, inner)
		}
	}
	b.set("settings", hoist(settings).nested())
	for i, n := range c.nodes {
		own := all[n].own
		for name := range b.values {
			delete(own.values, name)
		}
		own.blocks = slices.DeleteFunc(own.blocks, func(inner *block) bool { return b.find(inner.kind, inner.label) != nil })
		own.set("settings", settings[i].nested())
		n.block.blocks = append(n.block.blocks, own)
	}
}

// limits reports the resource limits of containerd's unit file, which containers inherit.
func (c *converter) limits(n *node) {
	for _, limit := range strings.Fields(n.Output[ContainerdLimit]) {
		if strings.HasPrefix(limit, "LimitNOFILE=") {
			c.report(n, "containerd.LimitNOFILE", "Move the line into a drop-in in /etc/systemd/system/containerd.service.d, or accept that new containers get systemd's soft limit of 1024 open files.",
				"containerd.service sets %s, and kinstall's unit does not.", limit)
		} else {
			c.note("containerd.service sets %s, and kinstall's unit does not. To keep the limit for new containers, move the line into a drop-in in /etc/systemd/system/containerd.service.d.", limit)
		}
	}
}

// officialSandbox returns the official pause image in place of one from the registry that the
// official images replace.
func (c *converter) officialSandbox(image string) string {
	if name := path.Base(image); strings.HasPrefix(image, c.registry+"/") && strings.HasPrefix(name, "pause:") {
		return "registry.k8s.io/" + name
	}
	return image
}

// newest returns the newest version of a program on any node, and reports the nodes that the
// takeover would upgrade to it.
func (c *converter) newest(attribute, program string, of func(*node) string) string {
	if c.settings.has("runtime", attribute) {
		return ""
	}
	newest := ""
	for _, n := range c.nodes {
		if version := of(n); inventory.CompareVersions(version, newest) > 0 {
			newest = version
		}
	}
	for _, n := range c.nodes {
		if version := of(n); version != newest && version != "" {
			c.report(n, "runtime."+attribute, "Upgrade it first, or accept that the takeover does so.", "%s has version %s, but the inventory has one version for all nodes, %s.", program, version, newest)
		}
	}
	return newest
}

func (c *converter) containerdVersion(n *node) string {
	_, version := runtimeOf(n)
	switch {
	case inventory.CompareVersions(version, "1.7.0") < 0:
		c.refuse(n, "Upgrade containerd to 1.7 or later.", "containerd %s is not supported.", version)
	case inventory.MinorOf(version) == "1.7":
		c.report(n, "runtime.version", "Upgrade containerd first, or accept that the takeover installs "+containerdLTS+" with the converted configuration.", "kinstall can't install containerd %s; it needs version 2.", version)
	default:
		return version
	}
	return containerdLTS
}

// proxy converts the environment of the runtime's service.
func (c *converter) proxy(n *node, service string, b *block) {
	variables := n.Services[service].environment()
	either := func(name string) string { return cmp.Or(take(variables, name), take(variables, strings.ToLower(name))) }
	urls := c.withoutSecrets(n, "runtime.proxy", leaves{"http": either("HTTP_PROXY"), "https": either("HTTPS_PROXY")})
	direct := strings.FieldsFunc(either("NO_PROXY"), func(r rune) bool { return r == ',' || r == ' ' })
	c.reportEnvironment(n, service, variables)
	if urls.text("http")+urls.text("https") == "" {
		return
	}
	proxy := b.child("proxy", "")
	proxy.set("http", urls.text("http"))
	proxy.set("https", urls.text("https"))
	if len(direct) > 0 {
		proxy.set("no_proxy", direct)
	}
}

// serviceFlags returns the flags of a runtime's service. It reports all flags other than the known ones.
func (c *converter) serviceFlags(n *node, service string, known ...string) map[string]string {
	process, runs := n.Services[service]
	if !runs {
		c.refuse(n, "Run the container runtime as that systemd unit.", "%s.service is not running.", service)
	}
	flags, _ := parseFlags(process.Args)
	for _, name := range sortedKeys(flags) {
		if !slices.Contains(known, name) {
			c.report(n, service+".args."+name, "Move the option into the runtime's configuration file, or accept that the takeover removes it.", "%s.service has the flag --%s, and the inventory has no attribute for it.", service, name)
		}
	}
	return flags
}
