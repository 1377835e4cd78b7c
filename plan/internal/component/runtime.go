package component

import (
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// RuntimeKind describes one type of container runtime: how it is installed, and its units and
// paths. The user's settings for the runtime are in the inventory.
type RuntimeKind struct {
	Kind string
	// Add adds the runtime to a host, and returns the step after which it is ready.
	Add func(*Compiler, inventory.Host) model.StepID
	// Unit is the runtime's own unit. CRIUnit and CRISocket provide the CRI endpoint for kubelets.
	Unit, CRIUnit, CRISocket string
	// Data is where the runtime keeps images and containers.
	Data string
	// Forward is the chain of the filter table in which pod traffic is accepted.
	Forward string
}

// RuntimeKinds describes each type of container runtime in inventory.RuntimeKinds.
func RuntimeKinds() []RuntimeKind {
	return []RuntimeKind{
		{
			Kind: inventory.RuntimeContainerd, Add: (*Compiler).containerd, Unit: layout.ContainerdUnit,
			CRIUnit: layout.ContainerdUnit, CRISocket: "/run/containerd/containerd.sock", Data: "/var/lib/containerd", Forward: "FORWARD",
		},
		{
			Kind: inventory.RuntimeDocker, Add: (*Compiler).docker, Unit: layout.DockerUnit,
			CRIUnit: layout.CRIDockerdUnit, CRISocket: layout.CRIDockerdSocket, Data: "/var/lib/docker", Forward: dockerUserChain,
		},
	}
}

// RuntimeOf returns the description of an inventory's container runtime.
func RuntimeOf(inv *inventory.Inventory) RuntimeKind {
	for _, r := range RuntimeKinds() {
		if r.Kind == inv.Runtime.Kind {
			return r
		}
	}
	return RuntimeKind{}
}

// runtime adds a host's container runtime and the images of kinstall's own pods. The images are
// imported from archives, so that nodes need no registry.
func (c *Compiler) runtime(h inventory.Host) {
	if !h.RunsContainers() {
		return
	}
	unit := RuntimeOf(c.Inventory).Add(c, h)
	for _, name := range c.images(h) {
		c.Add(h.Name, c.image(h, name), []model.StepID{unit})
	}
	if h.IsNode() {
		for _, reference := range addonImages(c.Inventory) {
			if c.resource(h.Name, resource.Image{Reference: reference}.ID()) == nil {
				c.Add(h.Name, c.image(h, "image/"+reference), []model.StepID{unit})
			}
		}
		c.registryCredentials(h, "/var/lib/kubelet/config.json")
	}
}

func (c *Compiler) containerd(h inventory.Host) model.StepID {
	inputs := c.containerdInputs(h)
	after := [][]model.StepID{model.InputSteps(h.Name, inputs), model.IDOf(h.Name, resource.Module{Name: "overlay"})}
	if OnBridgedCNI(c.Inventory, h) {
		// Otherwise containerd would create the directory itself, with a different mode.
		after = append(after, model.IDOf(h.Name, resource.Directory{Path: "/etc/cni/net.d"}))
	}
	rollout := c.runtimeRollout(h, layout.ContainerdUnit, resource.Check{Kind: resource.CheckContainerd, Host: h.Name, Text: "containerd answers"})
	return c.addService(h.Name, resource.Unit{Name: layout.ContainerdUnit, Inputs: inputs}, rollout, after...)
}

// containerdInputs adds all of containerd's files. It returns the files that restart containerd
// when they change.
func (c *Compiler) containerdInputs(h inventory.Host) []resource.Input {
	rt := h.Runtime
	config := c.Templates.Render("etc/containerd/config.toml", map[string]any{
		"RegistryConfig": len(rt.Registries) > 0,
		"SandboxImage":   rt.SandboxImage,
		"SystemdCgroup":  rt.CgroupDriver != inventory.CgroupFS,
	})
	inputs := []resource.Input{
		c.artifact(h, layout.ReleaseContainerd),
		c.artifact(h, layout.ReleaseRunc),
		c.shared(h.Name, c.containerdConfig(config, rt.Settings)),
		// The template needs to know whether the host is a node. Without a kubelet to set their OOM
		// scores, containers would inherit containerd's score.
		c.unitFile(h.Name, layout.ContainerdUnit, map[string]any{"Node": h.IsNode()}),
	}
	inputs = append(inputs, c.proxy(h, layout.ContainerdUnit)...)
	// CNI plugins are executed for each pod, so changing them needs no restart.
	c.artifact(h, layout.ReleaseCNI)
	for _, registry := range rt.Registries {
		c.containerdRegistry(h, registry)
	}
	return inputs
}

// containerdConfig returns config.toml with the user's settings. The file imports the drop-ins,
// unless the settings have their own list of imports. The import must be in the file: containerd
// 2.2 and later print it as a default, but follow only the imports that a file lists.
func (c *Compiler) containerdConfig(rendered []byte, settings map[string]any) resource.File {
	f := NewFile(layout.ContainerdConfig, c.merged(rendered, settings, MergedTOML))
	if _, listed := settings["imports"]; !listed {
		optional := &resource.OptionalImport{DropIns: layout.ContainerdDropIns, Without: f.Content, WithoutSHA256: f.SHA256}
		settings = inventory.Merged(settings, map[string]any{"imports": []any{optional.DropIns.Pattern()}})
		f = NewFile(layout.ContainerdConfig, c.merged(rendered, settings, MergedTOML))
		f.Import = optional
	}
	f.Format = resource.FormatTOML
	return f
}

// containerdRegistry configures the mirrors and CA of a registry. containerd rereads these files at
// every pull. See https://github.com/containerd/containerd/blob/main/docs/hosts.md
func (c *Compiler) containerdRegistry(h inventory.Host, r *inventory.Registry) {
	if len(r.Mirrors) == 0 && r.CAFile == "" {
		return // the registry has only credentials, and the kubelet passes those to containerd
	}
	dir := layout.ContainerdRegistries + "/" + r.Name
	caFile := ""
	if r.CAFile != "" {
		caFile = dir + "/ca.crt"
		c.content(h.Name, caFile, c.operatorFile(r.CAFile))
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
	c.content(h.Name, dir+"/hosts.toml", c.Templates.Render("etc/containerd/certs.d/hosts.toml", map[string]any{
		"Authority": caFile, "Mirrors": mirrors, "Server": "https://" + server,
	}))
}

// The method proxy adds the drop-ins that set the HTTP proxy through which a runtime reaches
// registries. It adds nothing without a proxy. Addresses inside the cluster bypass the proxy.
func (c *Compiler) proxy(h inventory.Host, unit string) []resource.Input {
	inv := c.Inventory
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
	last := c.dropIn(h.Name, unit, layout.ProxyDropIn, "proxy-last.conf", data)
	return []resource.Input{c.dropIn(h.Name, unit, layout.ProxyInput, "proxy.conf", data, model.IDOf(h.Name, last))}
}

// registryCredentials adds the registry credentials in Docker's config.json format, which the
// kubelet also reads (https://kubernetes.io/docs/concepts/containers/images/#config-json).
func (c *Compiler) registryCredentials(h inventory.Host, path string) {
	content := c.credentialsOfRegistries(h.Runtime)
	if content == nil {
		return
	}
	f := NewFile(path, content)
	f.Sensitive = true
	c.place(h.Name, f)
}

// The method engine returns the step after which a host can run containers. On a Kubernetes node
// with Docker, that step starts cri-dockerd, because the kubelet reaches Docker through
// cri-dockerd.
func (c *Compiler) engine(h inventory.Host) []model.StepID {
	runtime := RuntimeOf(c.Inventory)
	if h.IsNode() {
		return model.IDOf(h.Name, resource.Unit{Name: runtime.CRIUnit})
	}
	return model.IDOf(h.Name, resource.Unit{Name: runtime.Unit})
}

// images returns the release names of the images that a host needs.
func (c *Compiler) images(h inventory.Host) []string {
	var names []string
	if h.Has(inventory.RoleMaster) {
		names = append(names, layout.ReleaseAPIServer, layout.ReleaseControllerManager, layout.ReleaseScheduler)
	}
	if h.IsNode() {
		names = append(names, layout.ReleasePause)
		if c.Inventory.DNS.Kind == DNSCoreDNS {
			names = append(names, layout.ReleaseCoreDNS)
		}
		if FlannelIn(c.Inventory, inventory.StoreKubernetes) {
			names = append(names, layout.ReleaseFlannelImage)
		}
		if c.Inventory.Network.Policies {
			names = append(names, layout.ReleaseKubeRouter)
		}
	}
	for _, r := range c.userImages {
		names = append(names, r.Name)
	}
	return names
}

func (c *Compiler) image(h inventory.Host, name string) resource.Image {
	r := c.release(h, name)
	return resource.Image{
		Reference: r.Image, Location: r.Location, SHA256: c.digest(r),
		Docker: c.Inventory.Runtime.Kind == inventory.RuntimeDocker,
	}
}

// reference returns an image's reference, which is the same for all architectures.
func (c *Compiler) reference(name string) string {
	for _, h := range c.Inventory.Hosts {
		if r := c.release(h, name); r.Image != "" {
			return r.Image
		}
	}
	return ""
}
