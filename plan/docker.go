package plan

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	dockerConfig = "/etc/docker/daemon.json"

	criDockerdUnit       = "cri-dockerd.service"
	criDockerdSocketUnit = "cri-dockerd.socket"
	criDockerdSocket     = "/run/cri-dockerd.sock"
)

// dockerReloadable lists the daemon.json settings that dockerd reloads on SIGHUP
// (https://docs.docker.com/reference/cli/dockerd/#configuration-reload-behavior).
// dockerNetworkSettings lists the settings from which dockerd creates docker0. A change to a
// setting in neither list restarts the daemon, which leaves containers running.
func dockerReloadable() []string {
	return []string{
		"authorization-plugins", "debug", "default-runtime", "features", "insecure-registries", "labels", "live-restore",
		"max-concurrent-downloads", "max-concurrent-uploads", "registry-mirrors", "runtimes", "shutdown-timeout",
	}
}

func dockerNetworkSettings() []string {
	return []string{
		"bip", "bridge", "default-gateway", "default-gateway-v6", "fixed-cidr-v6", "icc", "ip", "ip-masq", "ip6tables", "iptables",
		"ipv6", "mtu", "userland-proxy",
	}
}

// docker adds Docker Engine, from the distribution's package or from Docker's own release.
//
// On hosts without Kubernetes, docker0 gets the host's pod subnet and its first address. Nodes have
// no docker0, because pods get their addresses from CNI. Docker must not masquerade: kinstall's own
// rules masquerade traffic that leaves the pod network, and exempt traffic between hosts.
//
// The configuration is written before the package is installed, because installing it starts the
// daemon. docker0 therefore only ever has the planned address.
func (c *compiler) docker(h inventory.Host) StepID {
	inv := c.inventory
	rt := h.Runtime
	own := map[string]any{
		"exec-opts":    []any{"native.cgroupdriver=" + rt.CgroupDriver},
		"ip-masq":      inv.Network.Kind == inventory.NetworkExternal,
		"live-restore": rt.LiveRestore,
		"mtu":          inv.Network.PodMTU(),
	}
	switch driver, chosen := rt.Settings["log-driver"]; {
	case !chosen:
		own["log-driver"] = "json-file"
		fallthrough
	case driver == "json-file", driver == "local":
		// Other log drivers reject these options.
		own["log-opts"] = map[string]any{"max-size": rt.LogMaxSize, "max-file": strconv.Itoa(rt.LogMaxFile)}
	}
	bridge := "" // docker0's address and prefix length, if kinstall sets them
	if subnet, ok := c.subnets[h.Name]; ok && !h.IsNode() && subnet.Addr().Is4() {
		bridge = bridgeAddress(subnet).String()
	}
	switch {
	case h.IsNode():
		own["bridge"] = "none"
	case bridge != "":
		own["bip"] = bridge
	}
	if hub := rt.Registry(inventory.DockerHub); hub != nil && len(hub.Mirrors) > 0 {
		own["registry-mirrors"] = hub.Mirrors
	}
	settings := inventory.Merged(own, rt.Settings)
	config := c.content(h.Name, dockerConfig, formatJSON(settings))
	for _, registry := range rt.Registries {
		if registry.CAFile != "" {
			// No restart is needed: the daemon reads this file at every pull.
			c.content(h.Name, "/etc/docker/certs.d/"+registry.Name+"/ca.crt", c.operatorFile(registry.CAFile))
		}
	}
	inputs := append([]resource.Input{config}, c.proxy(h, DockerUnit)...)
	before := [][]StepID{inputSteps(h.Name, inputs)}
	for _, m := range c.modules(h) {
		before = append(before, step(h.Name, resource.Module{Name: m}))
	}
	before = append(before, c.sysctlSteps(h))
	var after [][]StepID
	if rt.Version != "" {
		after = before
		inputs = append(inputs, c.artifact(h, releaseDocker), c.unitFile(h.Name, DockerUnit, nil))
	} else {
		pkg := resource.Package{Name: rt.Package}
		c.add(h.Name, pkg, before...)
		inputs = append(inputs, pkg)
	}

	network := resource.NewID("part", dockerConfig+"#network")
	unit := c.serving(h.Name,
		resource.Unit{
			Name:   DockerUnit,
			Inputs: inputs,
			Parts: map[resource.ID]string{
				network: partDigest(settings, func(key string) bool { return slices.Contains(dockerNetworkSettings(), key) }),
				resource.NewID("part", dockerConfig+"#restart"): partDigest(settings, func(key string) bool {
					return !slices.Contains(dockerReloadable(), key)
				}),
			},
			ReloadOn: []resource.ID{config.ID()},
			Docker:   &resource.Docker{Bridge: bridge, Network: network},
		},
		c.runtimeRollout(h, DockerUnit, resource.Check{Kind: resource.CheckDocker, Host: h.Name, Text: "Docker answers"}), append(after, inputSteps(h.Name, inputs))...)
	if h.IsNode() {
		c.criDockerd(h, unit)
	} else {
		c.registryCredentials(h, "/root/.docker/config.json")
	}
	return unit
}

// criDockerd adds cri-dockerd, the CRI adapter between the kubelet and Docker.
func (c *compiler) criDockerd(h inventory.Host, docker StepID) {
	socketFile := c.unitFile(h.Name, criDockerdSocketUnit, map[string]any{"Socket": criDockerdSocket})
	socketInputs := []resource.Input{socketFile}
	socket := c.serving(h.Name, resource.Unit{Name: criDockerdSocketUnit, Inputs: socketInputs}, c.runtimeRollout(h, criDockerdSocketUnit), inputSteps(h.Name, socketInputs))
	inputs := []resource.Input{
		c.artifact(h, releaseCRIDockerd),
		c.unitFile(h.Name, criDockerdUnit, map[string]any{"SandboxImage": h.Runtime.SandboxImage}),
	}
	cni := c.artifact(h, releaseCNI)
	after := [][]StepID{inputSteps(h.Name, inputs), {docker, socket}, step(h.Name, cni)}
	if onBridgedCNI(c.inventory, h) {
		after = append(after, step(h.Name, resource.Directory{Path: "/etc/cni/net.d"}))
	}
	c.serving(h.Name, resource.Unit{Name: criDockerdUnit, Inputs: inputs}, c.runtimeRollout(h, criDockerdUnit), after...)
}

// formatJSON returns settings as sorted, indented JSON, the usual format of daemon.json.
func formatJSON(settings map[string]any) []byte {
	return append(must(json.MarshalIndent(settings, "", "  ")), '\n')
}

// partDigest returns a digest of the settings whose keys match has.
func partDigest(settings map[string]any, has func(key string) bool) string {
	part := map[string]any{}
	for key, value := range settings {
		if has(key) {
			part[key] = value
		}
	}
	return resource.SHA256(formatJSON(part))
}
