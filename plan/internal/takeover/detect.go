// Package takeover plans how kinstall takes over a cluster that kubeadm installed.
//
// The takeover is an ordinary plan. Adopt gives each of kubeadm's hosts a state file in which
// kubeadm's services are recorded as healthy, so the plan replaces them in rolling updates. Each
// update overwrites its service's record. The remaining records therefore show how far an
// interrupted takeover got. Phases sets the order of the updates.
package takeover

import (
	"bytes"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

const guide = "docs/guides/migrate-from-kubeadm.md"

// contains reports whether a file was fetched from a host and contains the text.
func contains(facts fact.Set, path, text string) bool {
	file, _ := facts.File(path)
	return bytes.Contains(file.Content, []byte(text))
}

// hasAPIServer reports whether a host has the API server manifest that kubeadm writes.
func hasAPIServer(facts fact.Set) bool {
	return contains(facts, layout.ManifestPath(layout.APIServerPod), "kubeadm.kubernetes.io/")
}

// installedByKubeadm reports whether a host has kubeadm's configuration and no state records.
// kubeadm embeds the CA in the kubelet's kubeconfig, whereas kinstall refers to a file.
func installedByKubeadm(facts fact.Set) bool {
	return len(facts.Host.State.Resources) == 0 && (hasAPIServer(facts) || contains(facts, layout.KubeletKubeconfig, "certificate-authority-data"))
}

// Refusal returns a problem if hosts of the plan belong to a running kubeadm cluster that was not
// imported, and otherwise nil. The caller must report no other problem, because the hints for used
// ports and leftover files would damage that cluster.
func Refusal(x *model.Index, observed model.Observed) *model.Problem {
	var hosts []string
	var entry inventory.Host // a control-plane node, for the hint
	for _, name := range x.HostNames {
		facts := observed.Hosts[name].Facts
		if !installedByKubeadm(facts) {
			continue
		}
		kubelet, _ := facts.Unit(layout.KubeletUnit)
		server, _ := facts.Pod(layout.APIServerPod)
		if !kubelet.Running() && !server.Running {
			continue
		}
		hosts = append(hosts, name)
		if entry.Name == "" && hasAPIServer(facts) {
			entry, _ = x.Host(name)
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	login := "USER@CONTROL-PLANE-NODE"
	if entry.Name != "" {
		login = entry.SSH.User + "@" + entry.Address.String()
	}
	hint := "to manage that cluster with kinstall, import it into an empty directory (" + guide + "):\nkinstall import -out inventory.hcl " + login
	if x.Inventory.Cluster.ImportedFrom != "" {
		hint = "the pki directory does not have that cluster's CA. Use the directory that the import wrote, or import the cluster into an empty directory:\nkinstall import -out inventory.hcl " + login
	}
	return &model.Problem{Code: "kubeadm-cluster", Host: model.Cluster, Summary: fmt.Sprintf("kubeadm manages a running cluster on %s", model.Enumerate(hosts)), Hint: hint}
}
