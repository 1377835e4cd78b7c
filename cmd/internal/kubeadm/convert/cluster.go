package convert

import (
	"encoding/json"
	"net/netip"
	"path"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// Cluster is the state of a running cluster. All of its text is untrusted.
type Cluster struct {
	Nodes []corev1.Node
	Hosts map[string]*Host // by node name
	// EtcdHosts has the machines that the function EtcdHosts names.
	EtcdHosts map[netip.Addr]*Host
	// KubeletConfigs has the answer of each node's kubelet to /configz, or nil, in the order of Nodes.
	KubeletConfigs []json.RawMessage

	// These objects are in kube-system. An object that does not exist is empty.
	KubeadmConfig, ProxyConfig, DNSConfig corev1.ConfigMap
	Proxy                                 appsv1.DaemonSet
	DNS                                   appsv1.Deployment
	DNSService                            corev1.Service
	Services                              corev1.ServiceList
}

// Host is the state of one machine.
type Host struct {
	Hostname string
	// Services holds the main process of each running systemd unit, by the unit's name without a
	// suffix.
	Services map[string]Process
	// Commands holds the command lines of the running control-plane components and of etcd.
	Commands [][]string
	// Output holds the output of commands, such as version queries.
	Output map[string]string
	// Paths holds the paths that were read so far.
	Paths map[string]Entry

	wanted []string
}

// The keys of Host.Output.
const (
	Addresses          = "addresses"
	EndpointAddresses  = "endpoint-addresses"
	ContainerdDefaults = "containerd-defaults"
	ContainerdDump     = "containerd-dump"
	ContainerdLimit    = "containerd-limit"
	RuncVersion        = "runc-version"
	CNIVersion         = "cni-version"
	EtcdVersion        = "etcd-version"
	Machine            = "machine"
)

// Process is the command line and the environment of a process.
type Process struct{ Args, Env []string }

// Entry describes a path on a host. Symbolic links are followed.
type Entry struct {
	Kind    string
	Content []byte   // of a file
	Names   []string // of a directory, sorted
}

// The values of Entry.Kind.
const (
	KindMissing   = "missing"
	KindFile      = "file"
	KindDirectory = "directory"
	KindSocket    = "socket"
	KindOther     = "other" // such as a device, or a file that is too large to read
)

// Wanted returns the paths that the functions of this package needed since the last call, and that
// are not in Paths. Their results are final only if no path is wanted.
func (h *Host) Wanted() []string {
	wanted := h.wanted
	h.wanted = nil
	slices.Sort(wanted)
	return slices.Compact(wanted)
}

func (h *Host) stat(name string) Entry {
	if !path.IsAbs(name) || strings.ContainsRune(name, 0) {
		return Entry{Kind: KindMissing}
	}
	name = path.Clean(name)
	entry, known := h.Paths[name]
	if !known {
		h.wanted = append(h.wanted, name)
		entry.Kind = KindMissing
	}
	return entry
}

func (h *Host) exists(name string) bool { return h.stat(name).Kind != KindMissing }

func (h *Host) read(name string) ([]byte, bool) {
	entry := h.stat(name)
	return entry.Content, entry.Kind == KindFile
}

// glob returns the files that match a pattern. Only the last element may have wildcards.
func (h *Host) glob(pattern string) []string {
	dir, base := path.Split(pattern)
	var found []string
	for _, name := range h.stat(dir).Names {
		if matches, _ := path.Match(base, name); matches {
			found = append(found, path.Join(dir, name))
		}
	}
	return found
}

// NodeName returns the name under which the host's kubelet registers.
func (h *Host) NodeName() string {
	flags, _ := parseFlags(h.Services["kubelet"].Args)
	name := flags["hostname-override"]
	if name == "" {
		name = h.Hostname
	}
	return strings.ToLower(strings.TrimSpace(name))
}
