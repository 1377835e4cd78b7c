package upstream

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

var versionForm = regexp.MustCompile(`^(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})(-(alpha|beta|rc)\.(0|[1-9][0-9]{0,5}))?$`)

// IsVersion reports whether s is a version such as "1.37.3" or "1.38.0-rc.0".
func IsVersion(s string) bool { return versionForm.MatchString(s) }

// VersionText accepts a version without a leading v.
func VersionText(s string) *problem.Problem {
	if versionForm.MatchString(s) {
		return nil
	}
	f := problem.InvalidVersion.New("%s is not a version: expected three numbers with dots, like \"1.37.3\".", problem.Quote(s))
	if rest := strings.TrimPrefix(s, "v"); rest != s && versionForm.MatchString(rest) {
		f.Advise("Remove the v: %q.", rest)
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
func MinorsBetween(from, to string) int { return VersionNumbers(to)[1] - VersionNumbers(from)[1] }

// CompareVersions orders two versions, as cmp.Compare does. A pre-release is older than its release.
func CompareVersions(a, b string) int {
	first, second := VersionNumbers(a), VersionNumbers(b)
	return slices.Compare(first[:], second[:])
}

// VersionNumbers returns major, minor and patch, and then the stage and number of a pre-release.
// The stages alpha, beta and rc are negative, so that they sort before the release. A missing or
// invalid part is zero.
func VersionNumbers(version string) (numbers [5]int) {
	version, suffix, _ := strings.Cut(version, "-")
	for i, part := range strings.SplitN(version, ".", 3) {
		numbers[i], _ = strconv.Atoi(part)
	}
	stage, number, _ := strings.Cut(suffix, ".")
	numbers[3] = map[string]int{"alpha": -3, "beta": -2, "rc": -1}[stage]
	numbers[4], _ = strconv.Atoi(number)
	return numbers
}

// KubernetesVersion accepts a patch release of a supported minor version.
func KubernetesVersion(s string) *problem.Problem {
	if f := VersionText(s); f != nil {
		number := strings.TrimPrefix(s, "v")
		if patch := PatchOf(number); patch != "" {
			f.Advise("Add the patch version, like %q.", patch)
		} else if number != s && VersionText(number) == nil && KubernetesVersion(number) != nil {
			return KubernetesVersion(number)
		}
		return f
	}
	if _, ok := ReleaseOf(s); !ok {
		minors := SupportedMinors()
		return problem.UnsupportedVersion.New("Kubernetes %s is not supported: expected a patch release of %s.", s, strings.Join(minors, ", ")).
			Advise("Choose a supported minor version, like %q.", PatchOf(minors[0]))
	}
	return nil
}

// EtcdFits checks that two well-formed versions of etcd and Kubernetes are compatible.
func EtcdFits(etcd, kubernetes string) *problem.Problem {
	r, ok := ReleaseOf(kubernetes)
	if !ok {
		return nil // the unsupported Kubernetes version is reported separately
	}
	if CompareVersions(etcd, r.EtcdMin) < 0 || CompareVersions(MinorOf(etcd), r.EtcdMax) > 0 {
		return problem.UnsupportedVersion.New("etcd %s is not compatible with Kubernetes %s: expected %s or newer, up to %s.", etcd, kubernetes, r.EtcdMin, r.EtcdMax).
			Advise("Remove the attribute to use %s, or choose a version in that range.", r.Etcd)
	}
	return nil
}

// AtLeast returns a validator that accepts the given minimum version, and newer versions with the
// same major number.
func AtLeast(what, first, why string) schema.Grammar {
	return func(s string) *problem.Problem {
		if f := VersionText(s); f != nil {
			return f
		}
		major := VersionNumbers(first)[0]
		if VersionNumbers(s)[0] != major || CompareVersions(s, first) < 0 {
			f := problem.UnsupportedVersion.New("%s %s is not supported: expected %s or newer, below %d.0.0.", what, s, first, major+1)
			if why != "" {
				f.Detail += " " + why
			}
			return f
		}
		return nil
	}
}
