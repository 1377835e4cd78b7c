// Package distribution is the table of what Linux distributions differ in: which releases
// are supported, who installs packages, and what packages and files are called.
//
// Everywhere else a package or a file has the name that Debian gives it. Here it is
// translated, by what a host says of itself in os-release(5).
package distribution

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Manager is a program that installs packages.
type Manager string

// The managers.
const (
	APT Manager = "apt"
	DNF Manager = "dnf"
)

// Family is a group of distributions with the same packages.
type Family struct {
	Name    string
	Manager Manager
	// What its installer sets up unless told otherwise, for the documentation.
	Firewall, Confinement string
}

// Support says what may be expected of a release.
type Support string

// The degrees of support.
const (
	Tried   Support = "tried"   // installed and changed on machines by kinstall's tests
	Untried Support = "untried" // accepted; no test has run on it
	Refused Support = "refused" // nothing is installed on it
)

// Release is a version of a distribution.
type Release struct {
	Family  *Family
	ID      string // of os-release
	Name    string // without the version: "Debian"
	Version string // "12", "24.04"
	Support Support
	// Glibc is the version of the C library, "" if it is not known: programs that were
	// built with a newer one don't start.
	Glibc string
	// Docker is the version of its package docker.io where that is an old one, else "".
	Docker string
	// Remark is what else should be known, for the documentation.
	Remark string
}

// Releases returns the table, each distribution's releases from old to new.
func Releases() []Release { return slices.Clone(releases) }

// Choice names what a host may run, for advice.
func Choice() string { return "Debian 12, Ubuntu 22.04, RHEL 9 or a derivative, or newer" }

// Of returns the release that a host runs; false if its distribution is not known. A
// release that is not in the table is taken for the one before it, and is untried. One
// without a version, as Debian's testing, is the newest.
//
// Distributions that are made from RHEL count their releases as it does. What is made from
// Debian or Ubuntu counts otherwise: nothing is known of it but its family.
func Of(host *fact.Host) (Release, bool) {
	id := host.OS
	if id == "ol" || slices.ContainsFunc(host.OSLike, func(like string) bool { return like == "rhel" || like == "centos" }) {
		id = "rhel" // Oracle says that it is like Fedora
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

// System names what hosts have in common that take the same packages: "debian-12-amd64",
// "rocky-9-arm64".
func System(host *fact.Host, architecture string) string {
	version := host.OSVersion
	if r, _ := Of(host); r.Installs(DNF) {
		version, _, _ = strings.Cut(version, ".")
	}
	return host.OS + "-" + version + "-" + architecture
}

// sameRelease reports whether a version is the table's, or an update of it: "9.4" of "9".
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

// Runs reports whether programs start that were built with a version of the C library.
func (r Release) Runs(glibc string) bool {
	return r.Glibc == "" || compareVersions(r.Glibc, glibc) >= 0
}

// Packages returns what the package is there that Debian calls by a name: several where
// its parts are packages of their own, none where it is not to be had.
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

// Installs reports whether packages are installed by a manager there. Where the
// distribution is not known, it is asked for nothing.
func (r Release) Installs(by Manager) bool { return r.Family != nil && r.Family.Manager == by }

// Paths returns where a file lies that Debian has at a path, by the names of the families
// that have it elsewhere.
func Paths(path string) map[string]string { return paths[path] }

// PackageNames returns all that a package is called anywhere, sorted.
func PackageNames(name string) []string {
	names := []string{name}
	for _, other := range packages[name] {
		names = append(names, other...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
