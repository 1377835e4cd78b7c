package inventory

import (
	"slices"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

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
	if r.inv.Runtime.Kind != RuntimeDocker || !r.Good(&cluster.Version, &cluster.FeatureGates) || !slices.ContainsFunc(r.hosts, (*hostDecl).IsNode) {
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
	if r.inv.Runtime.Kind != RuntimeDocker {
		return
	}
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
