package convert

import (
	"maps"
	"regexp"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// isPlainVariable reports whether a variable has a value that the kubelet does not compute.
func isPlainVariable(v corev1.EnvVar) bool {
	return v.ValueFrom == nil && !strings.Contains(strings.ReplaceAll(v.Value, "$$", ""), "$(")
}

// wellKnownVariable matches the variables whose purpose is known, so that only a recognizable
// credential counts as one.
var wellKnownVariable = regexp.MustCompile(`^((?i:https?|no)_(PROXY|proxy)|GO(GC|MEMLIMIT|MAXPROCS|DEBUG|TRACEBACK)|SSL_CERT_(FILE|DIR)|TZ)$`)

// env returns the variables of a component's pod, and reports those that may hold a credential.
func (c *converter) env(n *node, component string) leaves {
	known, others := leaves{}, leaves{}
	for _, v := range n.pods[component].Spec.Containers[0].Env {
		switch value := strings.ReplaceAll(v.Value, "$$", "$"); {
		case !isPlainVariable(v):
		case wellKnownVariable.MatchString(v.Name):
			known[v.Name] = value
		default:
			others[at("env", v.Name)] = value
		}
	}
	prefix := blockOf(component)
	maps.Copy(known, c.withoutSecrets(n, prefix, others).cut("env"))
	return c.withoutSecrets(n, prefix+".env", known)
}

// requests returns the requests of a component's pod that differ from kubeadm's.
func (p *pod) requests(component string) leaves {
	all := leaves{}
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if amount, set := p.Spec.Containers[0].Resources.Requests[name]; set {
			all[string(name)] = amount.String()
		}
	}
	return all.without(leaves{
		"cpu":    map[string]string{apiServer: "250m", controllerManager: "200m", scheduler: "100m", etcd: "100m"}[component],
		"memory": map[string]string{etcd: "100Mi"}[component],
	})
}
