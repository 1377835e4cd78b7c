package plan

import (
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The systemd units of the container runtimes.
const (
	containerdUnit = "containerd.service"
	// DockerUnit is the unit of Docker's daemon.
	DockerUnit = "docker.service"
)

const containerdConfig = "/etc/containerd/config.toml"

// runtimeKind describes how one container runtime differs from the others, apart from its inventory
// attributes.
type runtimeKind struct {
	kind string
	// add adds the runtime to a host, and returns the step after which it is ready.
	add func(*compiler, inventory.Host) StepID
	// unit is the runtime's own unit. criUnit and criSocket provide the CRI endpoint for kubelets.
	unit, criUnit, criSocket string
	// data is where the runtime keeps images and containers.
	data string
	// forward is the chain of the filter table in which pod traffic is accepted.
	forward string
}

// runtimeKinds describes each of inventory.RuntimeKinds.
func runtimeKinds() []runtimeKind {
	return []runtimeKind{
		{
			kind: inventory.RuntimeContainerd, add: (*compiler).containerd, unit: containerdUnit,
			criUnit: containerdUnit, criSocket: "/run/containerd/containerd.sock", data: "/var/lib/containerd", forward: "FORWARD",
		},
		{
			kind: inventory.RuntimeDocker, add: (*compiler).docker, unit: DockerUnit,
			criUnit: criDockerdUnit, criSocket: criDockerdSocket, data: "/var/lib/docker", forward: dockerUserChain,
		},
	}
}

func runtimeOf(inv *inventory.Inventory) runtimeKind {
	for _, r := range runtimeKinds() {
		if r.kind == inv.Runtime.Kind {
			return r
		}
	}
	return runtimeKind{}
}

// runtime adds a host's container runtime and the images of kinstall's own pods. The images are
// imported from archives, so that nodes need no registry.
func (c *compiler) runtime(h inventory.Host) {
	if !h.RunsContainers() {
		return
	}
	unit := runtimeOf(c.inventory).add(c, h)
	for _, name := range c.images(h) {
		c.add(h.Name, c.image(h, name), []StepID{unit})
	}
	if h.IsNode() {
		for _, reference := range addonImages(c.inventory) {
			if c.resource(h.Name, resource.Image{Reference: reference}.ID()) == nil {
				c.add(h.Name, c.image(h, "image/"+reference), []StepID{unit})
			}
		}
		c.registryCredentials(h, "/var/lib/kubelet/config.json")
	}
}

func (c *compiler) containerd(h inventory.Host) StepID {
	inputs := c.containerdInputs(h)
	after := [][]StepID{inputSteps(h.Name, inputs), step(h.Name, resource.Module{Name: "overlay"})}
	if onBridgedCNI(c.inventory, h) {
		// Otherwise containerd would create the directory itself, with a different mode.
		after = append(after, step(h.Name, resource.Directory{Path: "/etc/cni/net.d"}))
	}
	rollout := c.runtimeRollout(h, containerdUnit, resource.Check{Kind: resource.CheckContainerd, Host: h.Name, Text: "containerd answers"})
	return c.serving(h.Name, resource.Unit{Name: containerdUnit, Inputs: inputs}, rollout, after...)
}

// containerdInputs adds all of containerd's files, and returns those whose change restarts it.
func (c *compiler) containerdInputs(h inventory.Host) []resource.Input {
	rt := h.Runtime
	config := c.templates.Render("etc/containerd/config.toml", map[string]any{
		"RegistryConfig": len(rt.Registries) > 0,
		"SandboxImage":   rt.SandboxImage,
		"SystemdCgroup":  rt.CgroupDriver != inventory.CgroupFS,
	})
	inputs := []resource.Input{
		c.artifact(h, releaseContainerd),
		c.artifact(h, releaseRunc),
		c.content(h.Name, containerdConfig, c.merged(config, rt.Settings, mergedTOML)),
		c.unitFile(h.Name, containerdUnit, nil),
	}
	inputs = append(inputs, c.proxy(h, containerdUnit)...)
	// CNI plugins are executed for each pod, so changing them needs no restart.
	c.artifact(h, releaseCNI)
	for _, registry := range rt.Registries {
		c.containerdRegistry(h, registry)
	}
	return inputs
}

// containerdRegistry configures the mirrors and CA of a registry. containerd rereads these files at
// every pull. See https://github.com/containerd/containerd/blob/main/docs/hosts.md
func (c *compiler) containerdRegistry(h inventory.Host, r *inventory.Registry) {
	if len(r.Mirrors) == 0 && r.CAFile == "" {
		return // only credentials, which the kubelet handles
	}
	dir := "/etc/containerd/certs.d/" + r.Name
	authority := ""
	if r.CAFile != "" {
		authority = dir + "/ca.crt"
		c.content(h.Name, authority, c.operatorFile(r.CAFile))
	}
	type mirror struct {
		URL          string
		OverridePath bool // the URL includes the API path, so containerd must not append /v2
	}
	var mirrors []mirror
	for _, m := range r.Mirrors {
		_, rest, _ := strings.Cut(m, "://")
		mirrors = append(mirrors, mirror{m, strings.Contains(strings.TrimRight(rest, "/"), "/")})
	}
	server := r.Name
	if r.Name == inventory.DockerHub {
		server = "registry-1.docker.io" // Docker Hub's actual server
	}
	c.content(h.Name, dir+"/hosts.toml", c.templates.Render("etc/containerd/certs.d/hosts.toml", map[string]any{
		"Authority": authority, "Mirrors": mirrors, "Server": "https://" + server,
	}))
}

// proxyInput is the proxy drop-in whose change restarts the runtime.
const proxyInput = "kinstall-proxy.conf"

// proxy adds the drop-ins that set the HTTP proxy through which a runtime reaches registries. It
// adds nothing without a proxy. Addresses inside the cluster bypass the proxy.
func (c *compiler) proxy(h inventory.Host, unit string) []resource.Input {
	inv := c.inventory
	p := h.Runtime.Proxy
	if p == nil {
		return nil
	}
	direct := append([]string{"localhost", "127.0.0.1"}, c.podNetworks()...)
	if inv.Kubernetes() {
		direct = append(direct, c.serviceNetworks()...)
		direct = append(direct, ".svc", "."+inv.Cluster.Domain, inv.Cluster.Endpoint.Host)
	}
	data := map[string]any{"HTTP": p.HTTP, "HTTPS": p.HTTPS, "NoProxy": strings.Join(append(direct, p.NoProxy...), ",")}
	last := c.dropIn(h.Name, unit, ProxyDropIn, "proxy-last.conf", data)
	return []resource.Input{c.dropIn(h.Name, unit, proxyInput, "proxy.conf", data, step(h.Name, last))}
}

// registryCredentials adds the registry credentials in Docker's config.json format, which the
// kubelet also reads (https://kubernetes.io/docs/concepts/containers/images/#config-json).
func (c *compiler) registryCredentials(h inventory.Host, path string) {
	content := c.credentialsOfRegistries(h.Runtime)
	if content == nil {
		return
	}
	f := newFile(path, content)
	f.Sensitive = true
	c.place(h.Name, f)
}

// engine returns the step after which a host can run containers. On a Docker node that is
// cri-dockerd's step, because the kubelet reaches Docker through it.
func (c *compiler) engine(h inventory.Host) []StepID {
	runtime := runtimeOf(c.inventory)
	if h.IsNode() {
		return step(h.Name, resource.Unit{Name: runtime.criUnit})
	}
	return step(h.Name, resource.Unit{Name: runtime.unit})
}

// images returns the release names of the images that a host needs.
func (c *compiler) images(h inventory.Host) []string {
	var names []string
	if h.Has(inventory.RoleMaster) {
		names = append(names, releaseAPIServer, releaseControllerManager, releaseScheduler)
	}
	if h.IsNode() {
		names = append(names, releasePause)
		if c.inventory.DNS.Kind == dnsCoreDNS {
			names = append(names, releaseCoreDNS)
		}
		if flannelIn(c.inventory, inventory.StoreKubernetes) {
			names = append(names, releaseFlannelImage)
		}
		if c.inventory.Network.Policies {
			names = append(names, releaseKubeRouter)
		}
	}
	for _, r := range c.own {
		names = append(names, r.Name)
	}
	return names
}

func (c *compiler) image(h inventory.Host, name string) resource.Image {
	r := c.release(h, name)
	return resource.Image{
		Reference: r.Image, Location: r.Location, SHA256: c.digest(r),
		Docker: c.inventory.Runtime.Kind == inventory.RuntimeDocker,
	}
}

// reference returns an image's reference, which is the same for all architectures.
func (c *compiler) reference(name string) string {
	for _, h := range c.inventory.Hosts {
		if r := c.release(h, name); r.Image != "" {
			return r.Image
		}
	}
	return ""
}
