package inventory

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
)

var versionForm = regexp.MustCompile(`^(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})(-(alpha|beta|rc)\.(0|[1-9][0-9]{0,5}))?$`)

// IsVersion reports whether s is a version such as "1.37.3" or "1.38.0-rc.0".
func IsVersion(s string) bool { return versionForm.MatchString(s) }

func versionText(s string) *problem {
	if versionForm.MatchString(s) {
		return nil
	}
	f := problemf(invalidVersion, "%s is not a version: expected three numbers with dots, like \"1.37.3\".", quote(s))
	if rest := strings.TrimPrefix(s, "v"); rest != s && versionForm.MatchString(rest) {
		f.advise("Remove the v: %q.", rest)
	}
	return f
}

// EtcdKeepsRoles reports whether a version of etcd fully enforces roles. Before 3.6.14, clients can
// bypass them with nested transactions (GHSA-rfx7-8w68-q57q), previous values (GHSA-x35m-3gp4-4fh5)
// and watches (GHSA-xg4h-6gfc-h4m8). In 3.5, a client that fills the database bypasses all roles.
func EtcdKeepsRoles(version string) bool { return CompareVersions(version, "3.6.14") >= 0 }

// MinorOf returns the minor version: "1.38" for both "1.38.3" and "1.38.0-rc.0".
func MinorOf(version string) string {
	version, _, _ = strings.Cut(version, "-")
	return version[:max(0, strings.LastIndexByte(version, '.'))]
}

// MinorsBetween returns the difference between the minor numbers of two versions: 1 from 1.35.4 to
// 1.36.0, and -1 in reverse.
func MinorsBetween(from, to string) int { return versionNumbers(to)[1] - versionNumbers(from)[1] }

// CompareVersions orders two versions, as cmp.Compare does. A pre-release is older than its release.
func CompareVersions(a, b string) int {
	first, second := versionNumbers(a), versionNumbers(b)
	return slices.Compare(first[:], second[:])
}

// versionNumbers returns major, minor and patch, and then the stage and number of a pre-release.
// The stages alpha, beta and rc are negative, so that they sort before the release. A missing or
// invalid part is zero.
func versionNumbers(version string) (numbers [5]int) {
	version, suffix, _ := strings.Cut(version, "-")
	for i, part := range strings.SplitN(version, ".", 3) {
		numbers[i], _ = strconv.Atoi(part)
	}
	stage, number, _ := strings.Cut(suffix, ".")
	numbers[3] = map[string]int{"alpha": -3, "beta": -2, "rc": -1}[stage]
	numbers[4], _ = strconv.Atoi(number)
	return numbers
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
			advise("Choose a supported minor version, like %q.", PatchOf(minors[0]))
	}
	return nil
}

var (
	untestedVersion = newClass(hcl.DiagWarning, "Untested Kubernetes version",
		"The version is a pre-release, or belongs to the minor version after the newest one that this release of kinstall knows.",
		"Test the version on another cluster first.")
	endOfLife = newClass(hcl.DiagWarning, "Kubernetes version is past its end of life",
		"The Kubernetes project publishes no more security fixes for this minor version.",
		"Upgrade the cluster, one minor version at a time.")
)

// The method versions checks that the Kubernetes version is tested and maintained, and that it
// supports the version of containerd.
func (r *rules) versions() {
	cluster, rt := &r.inv.Cluster, &r.inv.Runtime
	release, ok := releaseOf(cluster.Version)
	if !ok || !r.good(&cluster.Version) {
		return
	}
	at := r.subject(&cluster.Version, cluster)
	switch {
	case release.minor != MinorOf(cluster.Version):
		r.report(untestedVersion.at(at, "This release of kinstall knows Kubernetes up to %s. It installs %s with the defaults of %[1]s, and can't check flags, feature gates or admission plugins.", release.minor, cluster.Version))
	case strings.Contains(cluster.Version, "-"):
		r.report(untestedVersion.at(at, "Kubernetes %s is a pre-release.", cluster.Version).advise("Use a release, like %q.", release.patch))
	case r.now.UTC().Format(time.DateOnly) > release.endOfLife:
		r.report(endOfLife.at(at, "Kubernetes %s reached its end of life on %s, and gets no more security fixes.", release.minor, release.endOfLife))
	}
	if rt.Kind == RuntimeContainerd && r.good(&rt.Version) && CompareVersions(MinorOf(rt.Version), release.containerdMin) < 0 {
		r.report(unsupportedVersion.at(r.subject(&rt.Version, rt), "containerd %s is not compatible with Kubernetes %s: expected %s or newer.", rt.Version, cluster.Version, release.containerdMin).
			advise("Remove the attribute to use the default, or choose a newer version, like %q.", release.containerd))
	}
}

// etcdFits checks that two well-formed versions of etcd and Kubernetes are compatible.
func etcdFits(etcd, kubernetes string) *problem {
	r, ok := releaseOf(kubernetes)
	if !ok {
		return nil // the unsupported Kubernetes version is reported separately
	}
	if CompareVersions(etcd, r.etcdMin) < 0 || CompareVersions(MinorOf(etcd), r.etcdMax) > 0 {
		return problemf(unsupportedVersion, "etcd %s is not compatible with Kubernetes %s: expected %s or newer, up to %s.", etcd, kubernetes, r.etcdMin, r.etcdMax).
			advise("Remove the attribute to use %s, or choose a version in that range.", r.etcd)
	}
	return nil
}

// atLeast returns a validator that accepts the given minimum version, and newer versions with the
// same major number.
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
