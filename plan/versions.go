package plan

import (
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// program is a versioned component. During an upgrade, hosts may run different versions of it.
type program struct {
	name, plural string // "API server", "API servers"
	// behind is the number of minor versions by which the component may be older than the API
	// servers (https://kubernetes.io/releases/version-skew-policy/). It may never be newer.
	behind int
	// found returns the observed version that a host runs or is about to run, or "" if that is
	// unknown.
	found func(o Observed, host string) string
}

// serverProgram describes the API server, whose version the others are compared with.
func serverProgram() program {
	return program{"API server", "API servers", 1, inManifest(apiServerPod)}
}

// kubernetesPrograms returns the components whose version is cluster.version.
func kubernetesPrograms() []program {
	return []program{
		serverProgram(),
		{"controller manager", "controller managers", 1, inManifest(controllerPod)},
		{"scheduler", "schedulers", 1, inManifest(schedulerPod)},
		{"kubelet", "kubelets", 3, kubeletFound},
		{"kube-proxy", "kube-proxies", 3, ofArtifact(releaseKubeProxy)},
	}
}

// finding is a version that was found on a host.
type finding struct{ host, version string }

// findings returns a component's version on each observed host, in inventory order. It includes
// hosts that the plan excludes.
func (p *index) findings(o Observed, of program) []finding {
	var all []finding
	for i := range p.Inventory.Hosts {
		host := p.Inventory.Hosts[i].Name
		if version := of.found(o, host); version != "" {
			all = append(all, finding{host, version})
		}
	}
	return all
}

// releaseForm matches the versions that can be compared.
var releaseForm = regexp.MustCompile(`^[0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4}$`)

// asRelease returns a version without its leading v, or "" if it can't be compared.
func asRelease(version string) string {
	version = strings.TrimPrefix(version, "v")
	if !releaseForm.MatchString(version) {
		return ""
	}
	return version
}

// inManifest reads a version from the image in a static pod's manifest. The kubelet runs that
// version, or is about to.
func inManifest(pod string) func(Observed, string) string {
	return func(o Observed, host string) string {
		facts, ok := o.Learnt(host)
		if !ok {
			return ""
		}
		file, err := facts.File(manifestPath(pod))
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
		return asRelease(image[strings.LastIndexByte(image, ':')+1:])
	}
}

// ofArtifact reads the installed version of a release from a host's state file.
func ofArtifact(release string) func(Observed, string) string {
	id := string(resource.NewID(resource.KindArtifact, release))
	return func(o Observed, host string) string {
		facts, ok := o.Learnt(host)
		if !ok {
			return ""
		}
		record, _ := facts.Host.State.Record(id)
		return asRelease(record.Version)
	}
}

// kubeletFound returns the running kubelet's version from the Node object, or else the version in
// the host's state file.
func kubeletFound(o Observed, host string) string {
	if node, err := o.Cluster.Node(host); err == nil && node.Exists {
		if version := asRelease(node.Kubelet); version != "" {
			return version
		}
	}
	return ofArtifact(releaseKubelet)(o, host)
}

// manifestPath returns the path of a static pod's manifest.
func manifestPath(pod string) string { return ManifestDirectory + "/" + pod + ".yaml" }

// podID is the ID of a static pod.
func podID(pod string) resource.ID { return resource.StaticPod{Path: manifestPath(pod)}.ID() }

// versionQueries returns the queries for the component versions on a control-plane node. They also
// go to nodes that the plan excludes.
func versionQueries(host inventory.Host) []fact.Query {
	if !host.Has(inventory.RoleMaster) {
		return nil
	}
	var queries []fact.Query
	for _, pod := range []string{apiServerPod, controllerPod, schedulerPod} {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: manifestPath(pod), Content: true})
	}
	return queries
}

// distinct returns the distinct versions, oldest first.
func distinct(found []finding) []string {
	var versions []string
	for _, f := range found {
		versions = append(versions, f.version)
	}
	slices.SortFunc(versions, inventory.CompareVersions)
	return slices.Compact(versions)
}
