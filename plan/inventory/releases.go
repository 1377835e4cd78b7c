package inventory

import (
	"fmt"
	"slices"
	"strings"
)

// Default versions that are the same for all Kubernetes minor versions.
const (
	defaultRunc       = "1.5.4"
	defaultCRIDockerd = "0.4.4"
	defaultCNI        = "1.9.1"
	defaultCoreDNS    = "1.15.0"
	defaultFlannel    = "0.28.11"
	defaultKubeRouter = "2.11.1"
)

// previousCRIDockerd is the default version for a cluster whose lock file lists this minor version.
const previousCRIDockerd = "0.3.24"

// release holds the support period and the component versions of one supported Kubernetes minor
// version.
type release struct {
	minor string
	// patch is a release that is known to exist. Hints suggest it for an upgrade through this minor
	// version.
	patch string
	// endOfLife is the last day of support (https://kubernetes.io/releases/).
	endOfLife string
	// These fields are the default version of etcd, the oldest supported version, and the newest
	// supported minor version. The values follow kubeadm's SupportedEtcdVersion and
	// MinExternalEtcdVersion.
	etcd, etcdMin, etcdMax string
	// containerd is the default version, and containerdMin is the oldest supported minor version.
	containerd, containerdMin string
	// pause is the default tag of the sandbox image.
	pause string
	// warnings returns the warnings for an upgrade to this minor version. It may be nil.
	warnings func(*Inventory) []string
}

// releases returns the supported minor versions, newest first. Never change the minor version of a
// row's etcd or containerd, because that would upgrade existing clusters.
func releases() []release {
	return []release{
		{"1.37", "1.37.3", "2027-10-28", "3.7.5", "3.5.24", "3.7", "2.3.9", "2.3", "3.10.2", warningsFor137},
		{"1.36", "1.36.8", "2027-06-28", "3.6.18", "3.5.24", "3.7", "2.4.3", "2.0", "3.10.2", nil},
		{"1.35", "1.35.12", "2027-02-28", "3.6.18", "3.5.24", "3.6", "2.4.3", "2.0", "3.10.2", nil},
		{"1.34", "1.34.4", "2026-10-27", "3.6.18", "3.5.24", "3.6", "2.4.3", "2.0", "3.10.2", nil},
		{"1.33", "1.33.13", "2026-06-28", "3.5.37", "3.5.21", "3.6", "2.4.3", "2.0", "3.10.2", nil},
	}
}

func warningsFor137(inv *Inventory) []string {
	var warnings []string
	if inv.Cluster.FeatureGates["SELinuxMount"] != "false" {
		warnings = append(warnings, "SELinux: 1.37 turns on SELinuxMount. On nodes with SELinux, pods with different labels can no longer share a volume; set seLinuxChangePolicy: Recursive in such pods first")
	}
	if slices.ContainsFunc(inv.Hosts, func(h Host) bool { return h.IsNode() && fmt.Sprint(h.Kubelet.Settings["eventRecordQPS"]) == "0" }) {
		warnings = append(warnings, "kubelet: in 1.37, eventRecordQPS = 0 means unlimited; set a positive number in kubelet.settings to keep a limit")
	}
	if inv.KubeProxy.Mode == "ipvs" {
		warnings = append(warnings, `kube-proxy: 1.37 deprecates the mode "ipvs", and 1.40 disables it by default; change kube_proxy.mode to "nftables"`)
	}
	return warnings
}

// UpgradeWarnings returns the changes in behavior that affect this inventory when the cluster is
// upgraded to its Kubernetes minor version.
func (inv *Inventory) UpgradeWarnings() []string {
	if r, _ := releaseOf(inv.Cluster.Version); r.minor == MinorOf(inv.Cluster.Version) && r.warnings != nil {
		return r.warnings(inv)
	}
	return nil
}

// EtcdBefore returns the oldest etcd version that can be upgraded to the given minor version. It
// returns "" if any patch release of the previous minor version can be upgraded
// (https://etcd.io/docs/latest/upgrades/).
func EtcdBefore(minor string) string {
	return map[string]string{"3.6": "3.5.26", "3.7": "3.6.11"}[minor]
}

// SupportedMinors returns the Kubernetes minor versions that kinstall knows, newest first.
func SupportedMinors() []string {
	var minors []string
	for _, r := range releases() {
		minors = append(minors, r.minor)
	}
	return minors
}

// releaseOf returns the entry of releases for a Kubernetes version. A version that is one minor
// version newer than all entries gets the newest entry.
func releaseOf(version string) (release, bool) {
	all := releases()
	for _, r := range all {
		if MinorOf(version) == r.minor {
			return r, true
		}
	}
	if strings.HasPrefix(version, "1.") && MinorsBetween(all[0].patch, version) == 1 {
		return all[0], true
	}
	return release{}, false
}

// PatchOf returns a known release of a minor version such as "1.35", or "" if kinstall does not know
// that minor version.
func PatchOf(minor string) string {
	if r, _ := releaseOf(minor + ".0"); r.minor == minor {
		return r.patch
	}
	return ""
}

// defaultsFor returns the default component versions for a Kubernetes version. Pass "" for a
// cluster without Kubernetes.
//
// The lock file lists the versions that an existing cluster runs. If it lists a newer minor version
// of containerd than the default, the cluster keeps that minor version. A cluster without
// Kubernetes always keeps its minor versions of containerd and etcd.
func defaultsFor(kubernetes string, lock *Lock) release {
	defaults, ok := releaseOf(kubernetes)
	if !ok {
		defaults = releases()[0]
	}
	for _, r := range releases() {
		if lock.pins("containerd/containerd", MinorOf(r.containerd)) && (!ok || CompareVersions(r.containerd, defaults.containerd) > 0) {
			defaults.containerd = r.containerd
		}
		if !ok && lock.pins("etcd-io/etcd", MinorOf(r.etcd)) {
			defaults.etcd = r.etcd
		}
	}
	return defaults
}
