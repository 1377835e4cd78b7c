package model

import (
	"fmt"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Versioned describes a component whose version kinstall checks. During an upgrade, hosts may run
// different versions of the component.
type Versioned struct {
	Name, Plural string // "API server", "API servers"
	// Behind is the number of minor versions by which the component may be older than the API
	// servers (https://kubernetes.io/releases/version-skew-policy/). No component may be newer than
	// the API servers.
	Behind int
	// Found returns the component's version on a host, or "" if that is unknown. The version may be
	// installed but not yet running.
	Found func(o Observed, host string) string
}

// APIServerVersion describes the API server. The versions of the other components are compared with
// its version.
func APIServerVersion() Versioned {
	return Versioned{"API server", "API servers", 1, inManifest(layout.APIServerPod)}
}

// KubernetesComponents returns the components whose version is cluster.version.
func KubernetesComponents() []Versioned {
	return []Versioned{
		APIServerVersion(),
		{"controller manager", "controller managers", 1, inManifest(layout.ControllerPod)},
		{"scheduler", "schedulers", 1, inManifest(layout.SchedulerPod)},
		{"kubelet", "kubelets", 3, KubeletVersion},
		{"kube-proxy", "kube-proxies", 3, OfArtifact(layout.ReleaseKubeProxy)},
	}
}

// HostVersion is a version that was found on a host.
type HostVersion struct{ Host, Version string }

// Versions returns a component's version on each host where it is known, in inventory order. Hosts
// that -limit excludes are included.
func (p *Index) Versions(o Observed, of Versioned) []HostVersion {
	var all []HostVersion
	for i := range p.Inventory.Hosts {
		host := p.Inventory.Hosts[i].Name
		if version := of.Found(o, host); version != "" {
			all = append(all, HostVersion{host, version})
		}
	}
	return all
}

// AsRelease returns a version without its leading "v", or "" if kinstall can't compare it with other
// versions.
func AsRelease(version string) string {
	version = strings.TrimPrefix(version, "v")
	if !inventory.IsVersion(version) {
		return ""
	}
	return version
}

// inManifest returns a function that reads a component's version from the image tag in its static
// pod manifest. The kubelet runs that version, or is about to start it.
func inManifest(pod string) func(Observed, string) string {
	return func(o Observed, host string) string {
		facts, ok := o.Learnt(host)
		if !ok {
			return ""
		}
		file, err := facts.File(layout.ManifestPath(pod))
		if err != nil || !file.Exists || !file.HasContent {
			return ""
		}
		var manifest struct {
			Spec struct {
				Containers []struct {
					Image string `json:"image"`
				} `json:"containers"`
			} `json:"spec"`
		}
		if yaml.Unmarshal(file.Content, &manifest) != nil || len(manifest.Spec.Containers) != 1 {
			return "" // kinstall did not write this manifest
		}
		image := manifest.Spec.Containers[0].Image
		return AsRelease(image[strings.LastIndexByte(image, ':')+1:])
	}
}

// OfArtifact returns a function that reads the installed version of a release from a host's state
// file.
func OfArtifact(release string) func(Observed, string) string {
	id := string(resource.NewID(resource.KindArtifact, release))
	return func(o Observed, host string) string {
		facts, ok := o.Learnt(host)
		if !ok {
			return ""
		}
		record, _ := facts.Host.State.Record(id)
		return AsRelease(record.Version)
	}
}

// KubeletVersion returns the running kubelet's version from the Node object, or else the version in
// the host's state file.
func KubeletVersion(o Observed, host string) string {
	if node, err := o.Cluster.Node(host); err == nil && node.Exists {
		if version := AsRelease(node.Kubelet); version != "" {
			return version
		}
	}
	return OfArtifact(layout.ReleaseKubelet)(o, host)
}

// VersionQueries returns the queries that read a control-plane node's static pod manifests, which
// show the components' versions. kinstall also runs them on nodes that -limit excludes.
func VersionQueries(host inventory.Host) []fact.Query {
	if !host.Has(inventory.RoleMaster) {
		return nil
	}
	var queries []fact.Query
	for _, pod := range []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod} {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: layout.ManifestPath(pod), Content: true})
	}
	return queries
}

// DistinctVersions returns the distinct versions, oldest first.
func DistinctVersions(found []HostVersion) []string {
	var versions []string
	for _, f := range found {
		versions = append(versions, f.Version)
	}
	slices.SortFunc(versions, inventory.CompareVersions)
	return slices.Compact(versions)
}

// software is a component and the version that the inventory sets for it.
type software struct {
	Versioned
	Wanted string
}

// OtherSoftware returns the upgradable components other than Kubernetes.
func OtherSoftware(inv *inventory.Inventory) []software {
	all := []software{{Versioned{Name: "etcd", Plural: "etcd members", Found: OfArtifact(layout.ReleaseEtcd)}, inv.Etcd.Version}}
	if inv.Runtime.Kind == inventory.RuntimeContainerd {
		all = append(all, software{Versioned{Name: "containerd", Plural: "containerds", Found: OfArtifact(layout.ReleaseContainerd)}, inv.Runtime.Version})
	}
	return all
}

// versionGroup is a set of hosts that run the same version of a component.
type versionGroup struct {
	Version string
	names   []string
}

func (g versionGroup) Hosts() string { return Enumerate(g.names) }

// State returns a text such as "the kubelet of shaolin is 1.35.4" or "the kubelets of shaolin and
// wudang are 1.35.4".
func (g versionGroup) State(of Versioned) string {
	if len(g.names) == 1 {
		return fmt.Sprintf("the %s of %s is %s", of.Name, g.names[0], g.Version)
	}
	return fmt.Sprintf("the %s of %s are %s", of.Plural, g.Hosts(), g.Version)
}

// Place returns the host name under which a problem with these hosts is reported. For several
// hosts, it returns the placeholder Cluster.
func (g versionGroup) Place() string {
	if len(g.names) == 1 {
		return g.names[0]
	}
	return Cluster
}

// ByVersion groups hosts by the version of a component that they run, oldest version first.
func ByVersion(found []HostVersion) []versionGroup {
	var groups []versionGroup
	for _, f := range found {
		i := slices.IndexFunc(groups, func(g versionGroup) bool { return g.Version == f.Version })
		if i < 0 {
			i = len(groups)
			groups = append(groups, versionGroup{Version: f.Version})
		}
		groups[i].names = append(groups[i].names, f.Host)
	}
	slices.SortStableFunc(groups, func(a, b versionGroup) int { return inventory.CompareVersions(a.Version, b.Version) })
	return groups
}
