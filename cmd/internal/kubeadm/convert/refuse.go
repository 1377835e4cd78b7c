package convert

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/plan/inventory"
)

const (
	manifestDir = "/etc/kubernetes/manifests"
	pkiDir      = "/etc/kubernetes/pki"
	adminConfig = "/etc/kubernetes/admin.conf"
)

func otherInstaller(name string) error {
	return fmt.Errorf("this is a %s cluster, and kinstall imports only clusters that were installed with kubeadm directly; install a new cluster and move the workloads", name)
}

// Access returns the address of the API server as seen from its own host, and the content of
// admin.conf. It fails if the host is not a control-plane node that kubeadm installed.
func Access(h *Host) (address string, kubeconfig []byte, err error) {
	kubeconfig, hasConfig := h.read(adminConfig)
	content, hasServer := h.read(manifestPath(apiServer))
	if h.exists("/etc/kubernetes/kubelet.env") {
		return "", nil, otherInstaller("Kubespray")
	}
	if !hasServer {
		for _, other := range [][2]string{{"RKE2", "/var/lib/rancher/rke2"}, {"k3s", "/var/lib/rancher/k3s"}, {"k3s", "/etc/rancher/k3s"}, {"k0s", "/var/lib/k0s"}} {
			if h.exists(other[1]) {
				return "", nil, otherInstaller(other[0])
			}
		}
		return "", nil, fmt.Errorf("%s does not exist; run the command with a control-plane node of a kubeadm cluster", manifestPath(apiServer))
	}
	p, err := parsePod(content)
	switch {
	case err != nil:
		return "", nil, fmt.Errorf("%s: %w", manifestPath(apiServer), err)
	case p.Annotations[kubeadmPrefix+"kube-apiserver.advertise-address.endpoint"] == "":
		return "", nil, fmt.Errorf("kubeadm did not write %s; if kinstall manages this cluster already, use its inventory or `kinstall recover`", manifestPath(apiServer))
	case !hasConfig:
		return "", nil, fmt.Errorf("%s does not exist; create it with `kubeadm init phase kubeconfig admin`", adminConfig)
	}
	host := "127.0.0.1"
	if bound, err := netip.ParseAddr(p.flags["bind-address"]); err == nil && !bound.IsUnspecified() {
		host = bound.String()
	}
	port := p.flags["secure-port"]
	if port == "" {
		port = "6443"
	}
	return net.JoinHostPort(host, port), kubeconfig, nil
}

// CheckNodes returns an error for each node that kinstall can't import with any setting.
func CheckNodes(nodes []corev1.Node) error {
	var problems []error
	unsupported := "" // the oldest unsupported version
	for _, n := range nodes {
		fail := func(format string, args ...any) {
			problems = append(problems, fmt.Errorf("node %q: %w", n.Name, fmt.Errorf(format, args...)))
		}
		info := n.Status.NodeInfo
		for suffix, name := range map[string]string{"+k3s": "k3s", "+rke2": "RKE2", "+k0s": "k0s"} {
			if strings.Contains(info.KubeletVersion, suffix) {
				return otherInstaller(name)
			}
		}
		if version := versionIn(info.KubeletVersion); !slices.Contains(inventory.SupportedMinors(), inventory.MinorOf(version)) &&
			(unsupported == "" || inventory.CompareVersions(version, unsupported) < 0) {
			unsupported = cmp.Or(version, "0.0.0")
		}
		switch runtime, _, _ := strings.Cut(info.ContainerRuntimeVersion, "://"); runtime {
		case inventory.RuntimeContainerd:
		case "cri-o":
			fail("CRI-O is not supported; move the node to containerd first")
		default:
			fail("the container runtime %q is not supported; move the node to containerd first", runtime)
		}
		if info.OperatingSystem != "linux" {
			fail("the operating system %q is not supported; remove the node first", info.OperatingSystem)
		}
		if !NodeAddress(n).IsValid() {
			fail("the node has no InternalIP; set the kubelet's --node-ip, or delete the node if it no longer exists")
		}
	}
	if unsupported != "" {
		problems = append(problems, fmt.Errorf("the cluster has Kubernetes %s, which is not supported; %s", unsupported, upgradePath(unsupported)))
	}
	return errors.Join(problems...)
}

// upgradePath says how a cluster gets from an unsupported version to a supported one.
func upgradePath(version string) string {
	supported := inventory.SupportedMinors()
	oldest := inventory.PatchOf(supported[0])
	steps := inventory.MinorsBetween(version, oldest)
	if steps <= 0 || !strings.HasPrefix(version, "1.") {
		return "this release of kinstall supports " + strings.Join(supported, ", ")
	}
	var path []string
	last, _ := strconv.Atoi(strings.TrimPrefix(supported[0], "1."))
	for minor := last - steps + 1; minor <= last; minor++ {
		path = append(path, fmt.Sprintf("1.%d", minor))
	}
	return "upgrade all nodes with kubeadm to the latest patch release of " + strings.Join(path, ", then ") +
		", and import again. kubeadm can't skip a minor version: https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-upgrade/"
}

// NodeAddress returns a node's first internal address, or the zero Addr.
func NodeAddress(n corev1.Node) netip.Addr {
	if all := nodeAddresses(n); len(all) > 0 {
		return all[0]
	}
	return netip.Addr{}
}

func nodeAddresses(n corev1.Node) []netip.Addr {
	var all []netip.Addr
	for _, a := range n.Status.Addresses {
		if address, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP {
			all = append(all, address)
		}
	}
	return all
}
