package inventory

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var versionForm = regexp.MustCompile(`^(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})$`)

func versionText(s string) *problem {
	if versionForm.MatchString(s) {
		return nil
	}
	f := problemf(invalidVersion, "%s is not a version: expected three numbers with dots, like \"1.36.3\".", quote(s))
	if rest := strings.TrimPrefix(s, "v"); rest != s && versionForm.MatchString(rest) {
		f.advise("Remove the v: %q.", rest)
	}
	return f
}

// Default versions, which are the same for all Kubernetes minor versions.
const (
	defaultContainerd = "2.4.2"
	defaultRunc       = "1.3.6" // older ones can hang in short probes
	defaultCRIDockerd = "0.3.24"
	defaultCNI        = "1.9.1"
	defaultSandbox    = "registry.k8s.io/pause:3.10.1"
	defaultCoreDNS    = "1.14.7"
	defaultFlannel    = "0.28.4"
	defaultKubeRouter = "2.11.1"
	// defaultEtcd is the default unless a Kubernetes version has an older etcd client.
	defaultEtcd = "3.6.16"
)

// release holds the data of one supported Kubernetes minor version.
type release struct {
	minor string
	// patch is a release that is known to exist. Hints suggest it for an upgrade through this minor
	// version.
	patch string
	// etcd is the default version. The supported range is from etcdMin to any patch of the minor
	// version etcdMax.
	etcd, etcdMin, etcdMax string
}

// releases returns the supported minor versions, newest first. The etcd versions come from
// kubeadm's SupportedEtcdVersion and MinExternalEtcdVersion. Kubernetes 1.33 is the last minor
// version whose client is built for etcd 3.5.
func releases() []release {
	return []release{
		{minor: "1.36", patch: "1.36.3", etcd: defaultEtcd, etcdMin: "3.5.24", etcdMax: "3.6"},
		{minor: "1.35", patch: "1.35.4", etcd: defaultEtcd, etcdMin: "3.5.24", etcdMax: "3.6"},
		{minor: "1.34", patch: "1.34.4", etcd: defaultEtcd, etcdMin: "3.5.24", etcdMax: "3.6"},
		{minor: "1.33", patch: "1.33.13", etcd: "3.5.26", etcdMin: "3.5.21", etcdMax: "3.6"},
	}
}

// EtcdKeepsRoles reports whether a version of etcd fully enforces roles. Before 3.6.14, clients can
// bypass them with nested transactions (GHSA-rfx7-8w68-q57q), previous values (GHSA-x35m-3gp4-4fh5)
// and watches (GHSA-xg4h-6gfc-h4m8). In 3.5, a client that fills the database bypasses all roles.
func EtcdKeepsRoles(version string) bool { return CompareVersions(version, "3.6.14") >= 0 }

// SupportedMinors are the Kubernetes minors an inventory may name, newest first.
func SupportedMinors() []string {
	var minors []string
	for _, r := range releases() {
		minors = append(minors, r.minor)
	}
	return minors
}

func releaseOf(version string) (release, bool) {
	for _, r := range releases() {
		if MinorOf(version) == r.minor {
			return r, true
		}
	}
	return release{}, false
}

// PatchOf returns a known release of a minor version such as "1.35", or "" if that version is
// unsupported.
func PatchOf(minor string) string {
	r, _ := releaseOf(minor + ".0")
	return r.patch
}

// MinorOf cuts "1.36.3" to "1.36".
func MinorOf(version string) string {
	return version[:max(0, strings.LastIndexByte(version, '.'))]
}

// MinorsBetween returns the difference between the minor numbers of two versions: 1 from 1.35.4 to
// 1.36.0, and -1 in reverse.
func MinorsBetween(from, to string) int { return versionNumbers(to)[1] - versionNumbers(from)[1] }

// CompareVersions orders two versions, as cmp.Compare does.
func CompareVersions(a, b string) int {
	first, second := versionNumbers(a), versionNumbers(b)
	return slices.Compare(first[:], second[:])
}

// versionNumbers returns major, minor and patch. A missing or invalid part is zero.
func versionNumbers(version string) (numbers [3]int) {
	for i, part := range strings.SplitN(version, ".", len(numbers)) {
		numbers[i], _ = strconv.Atoi(part)
	}
	return numbers
}

// EtcdBefore returns the oldest version from which etcd can be upgraded to minor, or "" if any
// patch works. An upgrade to 3.6 from an older patch can bring back removed members
// (https://etcd.io/blog/2025/zombie_members_upgrade/).
func EtcdBefore(minor string) string {
	if minor == "3.6" {
		return "3.5.26"
	}
	return ""
}

func kubernetesVersion(s string) *problem {
	if f := versionText(s); f != nil {
		number := strings.TrimPrefix(s, "v")
		if patch := PatchOf(number); patch != "" {
			f.advise("Add the patch version, like %q.", patch)
		} else if number != s && versionText(number) == nil && kubernetesVersion(number) != nil {
			return kubernetesVersion(number)
		}
		return f
	}
	if _, ok := releaseOf(s); !ok {
		minors := SupportedMinors()
		return problemf(unsupportedVersion, "Kubernetes %s is not supported: expected a patch release of %s.", s, strings.Join(minors, ", ")).
			advise("Choose a supported minor version, like %q.", minors[0]+".0")
	}
	return nil
}

// etcdFits checks that two well-formed versions of etcd and Kubernetes are compatible.
func etcdFits(etcd, kubernetes string) *problem {
	r, ok := releaseOf(kubernetes)
	if !ok {
		return nil // reported at the Kubernetes version
	}
	if CompareVersions(etcd, r.etcdMin) < 0 || CompareVersions(MinorOf(etcd), r.etcdMax) > 0 {
		return problemf(unsupportedVersion, "etcd %s is not compatible with Kubernetes %s: expected %s or newer, up to %s.", etcd, kubernetes, r.etcdMin, r.etcdMax).
			advise("Remove the attribute to use %s, or choose a version in that range.", r.etcd)
	}
	return nil
}

// atLeast accepts first and newer versions with the same major number.
func atLeast(what, first, why string) grammar {
	return func(s string) *problem {
		if f := versionText(s); f != nil {
			return f
		}
		major := versionNumbers(first)[0]
		if versionNumbers(s)[0] != major || CompareVersions(s, first) < 0 {
			f := problemf(unsupportedVersion, "%s %s is not supported: expected %s or newer, below %d.0.0.", what, s, first, major+1)
			if why != "" {
				f.Detail += " " + why
			}
			return f
		}
		return nil
	}
}
