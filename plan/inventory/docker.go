package inventory

import (
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

func (d *decoder) completeDocker(inv *Inventory) {
	rt := &inv.Runtime
	if !d.IsSet(&rt.Version) && !d.IsSet(&rt.Package) {
		rt.Package = "docker.io"
	}
	if !d.IsSet(&rt.CRIDockerdVersion) && d.locked.Pins("Mirantis/cri-dockerd", MinorOf(upstream.PreviousCRIDockerd)) {
		rt.CRIDockerdVersion = upstream.PreviousCRIDockerd
	}
}

// docker checks Docker's source and version, and reports the features that it lacks.
func (r *rules) docker() {
	rt := &r.inv.Runtime
	if r.IsSet(&rt.Version) && r.IsSet(&rt.Package) && r.Good(&rt.Version, &rt.Package) {
		r.Report(problem.ConflictingAttributes.At(r.Subject(&rt.Package, rt), "Docker can come from the package %q or from the release version at %s, but not from both.", rt.Package, r.Place(&rt.Version)).
			Advise("Keep one of the two."))
	}
	if r.IsSet(&rt.Version) && r.Good(&rt.Version, &rt.CRIDockerdVersion) && slices.ContainsFunc(r.hosts, (*hostDecl).IsNode) &&
		CompareVersions(rt.Version, rt.DockerNeeded()) < 0 {
		r.Report(problem.UnsupportedVersion.At(r.Subject(&rt.Version, rt), "cri-dockerd %s%s, which connects kubelets to Docker, needs Docker Engine %s or newer.", rt.CRIDockerdVersion, r.Elsewhere(&rt.CRIDockerdVersion), rt.DockerNeeded()).
			Advise("Choose Docker Engine %s or newer.", rt.DockerNeeded()))
	}
	r.dockerStreaming()
	r.dockerLogDriver()
	if c := &r.inv.Cluster; r.IsSet(&c.PodCIDRv6) && r.Good(&c.PodCIDRv6, &c.ServiceCIDRv6) {
		r.Report(problem.NetworkFamily.At(r.Subject(&c.PodCIDRv6, c), "With the runtime %q, kinstall gives containers IPv4 addresses only%s.", rt.Kind, r.Elsewhere(&rt.Kind)).
			Advise("Use runtime %q.", RuntimeContainerd))
	}
	for _, said := range r.runtimesSaid() {
		for _, registry := range said.Registries {
			r.dockerMirrors(registry)
		}
	}
}

func (r *rules) dockerMirrors(registry *Registry) {
	if !r.Good(&registry.Name, &registry.Mirrors) {
		return
	}
	if len(registry.Mirrors) > 0 && registry.Name != DockerHub {
		r.Report(problem.InvalidRegistry.At(r.Subject(&registry.Mirrors, registry), "Docker supports mirrors only for %q, not for %q.", DockerHub, registry.Name).
			Advise("Name the mirror in image references, or use runtime \"containerd\"."))
		return
	}
	for i, mirror := range registry.Mirrors {
		if _, host, _ := strings.Cut(mirror, "://"); strings.Contains(strings.TrimRight(host, "/"), "/") {
			r.Report(problem.InvalidRegistry.At(r.Subject(&registry.Mirrors, registry, i), "Docker does not support mirrors with a path, such as %q.", mirror).
				Advise("Use a mirror with its own host name."))
		}
	}
}

// dockerVersion accepts Docker Engine 20.10 and newer. Older versions don't support cgroups v2.
func dockerVersion(s string) *problem.Problem {
	if f := upstream.VersionText(s); f != nil {
		return f
	}
	if CompareVersions(s, "20.10.0") < 0 {
		return problem.UnsupportedVersion.New("Docker Engine %s is not supported: expected 20.10.0 or newer.", s)
	}
	return nil
}

// lastForDocker20 is the last cri-dockerd that works with Docker Engine 20.10 (API 1.41). Later
// versions need API 1.42 (https://github.com/Mirantis/cri-dockerd/pull/346).
const lastForDocker20 = "0.3.11"

// DockerNeeded returns the oldest Docker Engine version that works with the configured version of
// cri-dockerd.
func (r Runtime) DockerNeeded() string {
	if CompareVersions(r.CRIDockerdVersion, lastForDocker20) > 0 {
		return "23.0.0"
	}
	return "20.10.0"
}

// The feature gate webSocketsGate breaks `kubectl exec` and `kubectl attach` on cri-dockerd. With
// the gate on, the kubelet itself connects to the runtime's streaming URL to translate WebSocket
// streams. cri-dockerd's URL has no scheme, so the kubelet uses HTTPS, but cri-dockerd serves only
// HTTP (https://github.com/Mirantis/cri-dockerd/issues/569).
const (
	webSocketsGate   = "ExtendWebSocketsToKubelet"
	webSocketsSince  = "1.36" // first Kubernetes version with the feature gate on by default
	webSocketsLocked = "1.38" // first Kubernetes version that can't turn the feature gate off
)

var brokenStreaming = problem.NewClass(hcl.DiagWarning, "kubectl exec fails with cri-dockerd",
	"cri-dockerd, at least up to 0.4.4, does not work with the feature gate "+webSocketsGate+". `kubectl exec` and `kubectl attach` fail.",
	"Keep the gate off, which needs a Kubernetes version before "+webSocketsLocked+". Use containerd for new clusters.")

// APIServerGates returns the feature gates that API servers need for the chosen container runtime.
// Feature gates that the user sets in the inventory take precedence.
func (inv *Inventory) APIServerGates() map[string]string {
	gates, minor := map[string]string{}, MinorOf(inv.Cluster.Version)
	if inv.Runtime.Kind == RuntimeDocker && CompareVersions(minor, webSocketsSince) >= 0 && CompareVersions(minor, webSocketsLocked) < 0 {
		gates[webSocketsGate] = "false"
	}
	return gates
}

// dockerStreaming warns if a cluster with cri-dockerd has the feature gate webSocketsGate on, which
// breaks `kubectl exec`. This is only a warning, because pods still run, and a later version of
// cri-dockerd may support the feature.
func (r *rules) dockerStreaming() {
	cluster := &r.inv.Cluster
	if !r.Good(&cluster.Version, &cluster.FeatureGates) || !slices.ContainsFunc(r.hosts, (*hostDecl).IsNode) {
		return
	}
	const effect = "With that gate, `kubectl exec` and `kubectl attach` fail on cri-dockerd, at least up to 0.4.4."
	switch minor := MinorOf(cluster.Version); {
	case CompareVersions(minor, webSocketsLocked) >= 0:
		r.Report(brokenStreaming.At(r.Subject(&cluster.Version, cluster), "Kubernetes %s can't turn off the feature gate %s. %s", minor, webSocketsGate, effect).
			Advise("Use a Kubernetes version before %s, or a new cluster with containerd.", webSocketsLocked))
	case cluster.FeatureGates[webSocketsGate] == "true":
		r.Report(brokenStreaming.At(r.Subject(&cluster.FeatureGates, cluster, webSocketsGate), "The inventory turns on the feature gate %s. %s", webSocketsGate, effect).
			Advise("Remove the gate. kinstall then turns it off."))
	}
}

var unreadableLogs = problem.NewClass(hcl.DiagWarning, "kubectl logs fails with this log driver",
	"The kubelet reads only the files of Docker's log driver json-file.",
	"Remove log-driver from the runtime settings of Kubernetes nodes, or set it to \"json-file\".")

// dockerLogDriver warns once for each runtime block that gives a node an unreadable log driver.
func (r *rules) dockerLogDriver() {
	reported := map[*Runtime]bool{}
	for _, h := range r.hosts {
		blocks := []*Runtime{&h.Own.Runtime, &r.inv.Runtime} // in order of precedence
		if h.pool != nil {
			blocks = slices.Insert(blocks, 1, &h.pool.Runtime)
		}
		i := slices.IndexFunc(blocks, func(rt *Runtime) bool { return rt.Settings["log-driver"] != nil })
		if !h.IsNode() || i < 0 || reported[blocks[i]] {
			continue
		}
		rt := blocks[i]
		if driver, ok := rt.Settings["log-driver"].(string); ok && driver != "json-file" && r.Good(&rt.Settings) {
			reported[rt] = true
			r.Report(unreadableLogs.At(r.Subject(&rt.Settings, rt, "log-driver"), "Kubernetes nodes would use Docker's log driver %s, but the kubelet reads only \"json-file\".", problem.Quote(driver)))
		}
	}
}
