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

// Versions of what comes with every Kubernetes minor.
const (
	defaultContainerd = "2.4.2"
	defaultRunc       = "1.3.6" // older ones can hang in short probes
	defaultCRIDockerd = "0.3.24"
	defaultCNI        = "1.9.1"
	defaultSandbox    = "registry.k8s.io/pause:3.10.1"
	defaultCoreDNS    = "1.14.7"
	defaultFlannel    = "0.28.4"
	defaultKubeRouter = "2.11.1"
	// defaultEtcd goes with all minors but those whose clients are older.
	defaultEtcd = "3.6.16"
)

// release is what differs between the supported Kubernetes minors.
type release struct {
	minor string
	// patch is a release of the minor that is known to exist: what is advised to
	// whoever has to pass through it.
	patch string
	// etcd is the default version; etcdMin and etcdMax bound what works: from
	// this version on, up to any patch of that minor.
	etcd, etcdMin, etcdMax string
}

// releases is the table of supported minors, newest first. etcd's versions are
// those of kubeadm's SupportedEtcdVersion and MinExternalEtcdVersion; 1.33 is
// the last minor whose client is built for etcd 3.5.
func releases() []release {
	return []release{
		{minor: "1.36", patch: "1.36.3", etcd: defaultEtcd, etcdMin: "3.5.24", etcdMax: "3.6"},
		{minor: "1.35", patch: "1.35.4", etcd: defaultEtcd, etcdMin: "3.5.24", etcdMax: "3.6"},
		{minor: "1.34", patch: "1.34.4", etcd: defaultEtcd, etcdMin: "3.5.24", etcdMax: "3.6"},
		{minor: "1.33", patch: "1.33.13", etcd: "3.5.26", etcdMin: "3.5.21", etcdMax: "3.6"},
	}
}

// EtcdKeepsRoles reports whether a version of etcd holds clients to their roles.
// Before 3.6.14 there are ways around them: transactions within transactions
// (GHSA-rfx7-8w68-q57q), previous values (GHSA-x35m-3gp4-4fh5), watches
// (GHSA-xg4h-6gfc-h4m8). In 3.5 a client that fills the database is held to none.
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

// PatchOf is a release of a supported minor ("1.35") that is known to exist; ""
// of one that is not supported.
func PatchOf(minor string) string {
	r, _ := releaseOf(minor + ".0")
	return r.patch
}

// MinorOf cuts "1.36.3" to "1.36".
func MinorOf(version string) string {
	return version[:max(0, strings.LastIndexByte(version, '.'))]
}

// MinorsBetween is how many minors lie from one version to another of the same
// major, 1 from 1.35.4 to 1.36.0; negative the other way.
func MinorsBetween(from, to string) int { return versionNumbers(to)[1] - versionNumbers(from)[1] }

// CompareVersions orders two versions, as cmp.Compare does.
func CompareVersions(a, b string) int {
	first, second := versionNumbers(a), versionNumbers(b)
	return slices.Compare(first[:], second[:])
}

// versionNumbers are major, minor and patch; what is missing or no number is zero.
func versionNumbers(version string) (numbers [3]int) {
	for i, part := range strings.SplitN(version, ".", len(numbers)) {
		numbers[i], _ = strconv.Atoi(part)
	}
	return numbers
}

// EtcdBefore is the first patch of the minor before from which etcd may go to a
// minor; "" if any will do. From older ones to 3.6, members that were removed long ago
// come back (https://etcd.io/blog/2025/zombie_members_upgrade/).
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

// etcdFits judges etcd against Kubernetes; both are well-formed.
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

// atLeast accepts versions of one major from a first one on.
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
