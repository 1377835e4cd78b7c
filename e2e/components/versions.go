package components

import (
	"fmt"
	"regexp"
)

// Versions names the version of each component, without a leading "v".
type Versions struct {
	Kubernetes string
	Etcd       string
	Containerd string
	CNI        string // the CNI project's plugins
	CoreDNS    string
	Pause      string // the tag of the pod sandbox image
	Runc       string // must match the version of Debian's runc package
	Flannel    string
	KubeRouter string
	Docker     string // must match the version of Debian's docker.io package
}

// PreviousKubernetes is a Kubernetes release that is one minor version older than the default.
// Upgrade tests start from it.
const PreviousKubernetes = "1.36.3"

// Default returns the lab's default versions.
func Default() Versions {
	return Versions{
		Kubernetes: "1.37.3",
		Etcd:       "3.7.5",
		Containerd: "2.3.8", // 2.3.9 needs github.com/containerd/callscreen, which the module proxy refuses
		CNI:        "1.9.1",
		CoreDNS:    "1.15.0",
		Pause:      "3.10.2",
		Runc:       "1.1.5",
		Flannel:    "0.28.11",
		KubeRouter: "2.1.0", // the newest version on the module proxy
		Docker:     "20.10.24",
	}
}

// Previous returns the versions that upgrade tests start from. They are the defaults of kinstall's
// commit 0d469c76.
func Previous() Versions {
	v := Default()
	v.Kubernetes, v.Etcd, v.Containerd, v.CoreDNS, v.Pause = PreviousKubernetes, "3.6.16", "2.4.2", "1.14.7", "3.10.1"
	return v
}

// PreviousDefaults returns the versions that a new cluster with the previous Kubernetes version gets.
func PreviousDefaults() Versions {
	v := Default()
	v.Kubernetes, v.Etcd, v.Containerd = PreviousKubernetes, "3.6.18", "2.4.3"
	return v
}

// validate returns an error for the first version that is not a release version. Versions are used
// in paths and module queries, so "latest" and "../x" must be rejected.
func (v Versions) validate() error {
	for _, c := range []struct{ name, version string }{
		{"kubernetes", v.Kubernetes},
		{"etcd", v.Etcd},
		{"containerd", v.Containerd},
		{"cni", v.CNI},
		{"coredns", v.CoreDNS},
		{"pause", v.Pause},
		{"runc", v.Runc},
		{"flannel", v.Flannel},
		{"kube-router", v.KubeRouter},
		{"docker", v.Docker},
	} {
		if !releaseVersion.MatchString(c.version) {
			return fmt.Errorf("components: %s version %q: want MAJOR.MINOR.PATCH without a leading v", c.name, c.version)
		}
	}
	return nil
}

var releaseVersion = regexp.MustCompile(`^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$`)
