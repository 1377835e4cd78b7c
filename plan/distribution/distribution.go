// Package distribution describes the differences between Linux distributions: supported releases,
// package managers, package names and file paths.
//
// All other code uses Debian's names for packages and files. This package translates them, based on
// the host's os-release(5).
package distribution

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Manager is a package manager.
type Manager string

// The supported package managers.
const (
	APT Manager = "apt"
	DNF Manager = "dnf"
)

// Family is a group of distributions with the same packages.
type Family struct {
	Name    string
	Manager Manager
	// Install is the command with which users install a package.
	Install string
	// EnablesDefaults is true if packages enable their default configuration when they are installed.
	EnablesDefaults bool
	// SharesPackages is true if all minor versions of a release use the same packages.
	SharesPackages bool
	// NewerIPTables tells users how to get an iptables that can read kube-router's rules.
	NewerIPTables string
	// Firewall and Confinement name the default firewall and security module. Only the reference
	// documentation uses them.
	Firewall, Confinement string
}

// Support is the support level of a release.
type Support string

// The support levels.
const (
	Tried   Support = "tried"   // kinstall's tests install and change clusters on it
	Untried Support = "untried" // accepted; no test has run on it
	Refused Support = "refused" // a plan for such a host fails
)

// Release is a version of a distribution.
type Release struct {
	Family  *Family
	ID      string // the ID field of /etc/os-release
	Name    string // without the version: "Debian"
	Version string // "12", "24.04"
	Support Support
	// Glibc is the version of the C library, or "" if it is unknown. Binaries that were built
	// against a newer version don't start.
	Glibc string
	// Docker is the version of the docker.io package if that is outdated, and otherwise "".
	Docker string
	// HAProxy is the version of the haproxy package if that is too old for the etcd proxy, and otherwise "".
	HAProxy string
	// Remark is a note for the reference documentation.
	Remark string
}

// Releases returns all known releases. The releases of each distribution are sorted from old to
// new.
func Releases() []Release { return slices.Clone(releases) }

// Choice returns a phrase that names the supported distributions, for use in error hints.
func Choice() string { return "Debian 12, Ubuntu 22.04, RHEL 9 or a derivative, or newer" }

// Of returns the release that a host runs, or false for an unknown distribution.
//
// If the host's version is not in the table, the result is the closest older release, or the oldest
// release if none is older. Such a result never counts as tested. If the host has no version, as
// with Debian testing, the result is the newest release.
//
// RHEL derivatives are looked up as RHEL, because they use its version numbers. Debian and Ubuntu
// derivatives have their own version numbers, so only their family is known.
func Of(host *fact.Host) (Release, bool) {
	id := host.OS
	if id == "ol" || slices.ContainsFunc(host.OSLike, func(like string) bool { return like == "rhel" || like == "centos" }) {
		id = "rhel" // Oracle Linux ("ol") is matched by name, because its ID_LIKE is fedora
	}
	found := -1
	for i := range releases {
		r := &releases[i]
		if r.ID == id && (found < 0 || host.OSVersion == "" || compareVersions(r.Version, host.OSVersion) <= 0) {
			found = i
		}
	}
	if found >= 0 {
		r := releases[found]
		if !sameRelease(r.Version, host.OSVersion) && r.Support == Tried {
			r.Support = Untried
		}
		return r, true
	}
	if slices.ContainsFunc(host.OSLike, func(like string) bool { return like == "debian" || like == "ubuntu" }) {
		return Release{Family: debian, ID: host.OS, Version: host.OSVersion, Support: Untried}, true
	}
	return Release{}, false
}

// System returns a name for a host's distribution, version and architecture, such as
// "debian-12-amd64" or "rocky-9-arm64". Hosts with the same name can use the same packages.
func System(host *fact.Host, architecture string) string {
	version := host.OSVersion
	if r, _ := Of(host); r.Like().SharesPackages {
		version, _, _ = strings.Cut(version, ".")
	}
	return host.OS + "-" + version + "-" + architecture
}

// sameRelease reports whether a version belongs to a release. For example, "9" and "9.4" both
// belong to "9".
func sameRelease(release, version string) bool {
	return version == release || strings.HasPrefix(version, release+".")
}

// compareVersions compares versions number by number.
func compareVersions(a, b string) int {
	numbers := func(version string) []int {
		var all []int
		for _, part := range strings.Split(version, ".") {
			n, _ := strconv.Atoi(part)
			all = append(all, n)
		}
		return all
	}
	return slices.Compare(numbers(a), numbers(b))
}

// Runs reports whether the release can run binaries that were built against the given
// glibc version.
func (r Release) Runs(glibc string) bool {
	return r.Glibc == "" || compareVersions(r.Glibc, glibc) >= 0
}

// Packages returns the names that a Debian package has in this release. It returns several names if
// the release splits the package, and none if the package is unavailable.
func (r Release) Packages(name string) []string {
	row := packages[name]
	if names, ok := row[r.ID+" "+r.Version]; ok {
		return names
	}
	if r.Family != nil {
		if names, ok := row[r.Family.Name]; ok {
			return names
		}
	}
	return []string{name}
}

// Like returns the release's family, or Debian's for an unknown distribution.
func (r Release) Like() *Family { return cmp.Or(r.Family, debian) }

// Installs reports whether the release uses the given package manager. It returns false
// for an unknown distribution.
func (r Release) Installs(by Manager) bool { return r.Family != nil && r.Family.Manager == by }

// Paths returns the equivalents of a Debian file path in other distributions, keyed by family name.
// Families that use the same path as Debian are not listed.
func Paths(path string) map[string]string { return paths[path] }

// PackageNames returns a package's names in all distributions, sorted.
func PackageNames(name string) []string {
	names := []string{name}
	for _, other := range packages[name] {
		names = append(names, other...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// KernelPackageScript defines the shell function kernel_package, for the RHEL family. It prints the
// packages with the extra modules of the running kernel, such as kernel-uek-modules-extra-VERSION. It
// fails if the kernel has those modules already.
const KernelPackageScript = `kernel_package() (
	modules=/lib/modules/$(uname -r)
	[ "$(cat "$modules/modules.dep" "$modules/modules.builtin" 2>/dev/null | grep -c -E '^[^:]*/(br_netfilter|xt_comment|xt_statistic)[.]ko')" -lt 3 ] || exit 1
	core=$(rpm -qf "$modules/vmlinuz" 2>/dev/null | head -n 1)
	case $core in
	kernel-uek*-core-[0-9]*) echo "${core%-core-*}-modules-extra-${core##*-core-} ${core%-core-*}-modules-extra-netfilter-${core##*-core-}" ;;
	kernel*-core-[0-9]*) echo "${core%-core-*}-modules-extra-${core##*-core-}" ;;
	*) echo "kernel-modules-extra-$(uname -r)" ;;
	esac
)
`
