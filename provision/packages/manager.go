package packages

import (
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/shell"
)

// Manager builds the scripts for one package manager.
type Manager interface {
	// Install installs packages, and reports failures in the format that Explain reads. If the
	// distribution enables or starts what it installs, the script removes the symlinks "disabled",
	// and does not start the units "heldBack". It exits with ExitBusy if the manager is locked.
	Install(names, disabled, heldBack []string) string
	// Upgrade upgrades all packages except the given ones.
	Upgrade(held []string) string
	// Outdated prints the name of each package that has a newer version, followed by " held" if the
	// host's own configuration holds it back. It uses the package lists of the last Upgrade.
	Outdated() string
	// OnlyFromBundle restricts the rest of a script to the repository in $tmp.
	OnlyFromBundle() string
	// List defines the shell function "packages", which prints the name of each installed package.
	List() string
	// Uninstall defines the shell function "uninstall". It removes the given packages and their unused
	// dependencies, except those that the file $originals/packages lists.
	Uninstall() string
	// Download defines the shell function "download". It creates a repository of the given packages
	// and all their dependencies in the current directory.
	Download() string
	// TryDownload fails if the host can't download a package. It downloads into the current directory.
	TryDownload(name string) string
	// Query returns probe commands that answer, under the label, with a line "NAME STATUS VERSION" for
	// each known package of $packages. They run on every host, also if the manager is not installed.
	Query() (label, script string)

	// failures returns the known causes of a failure, and the pattern of an unreadable source.
	failures() ([]cause, *regexp.Regexp)
}

// managers maps each package manager of package distribution to its implementation.
var managers = map[distribution.Manager]Manager{distribution.APT: apt{}, distribution.DNF: dnf{}}

// All returns the package managers, sorted by name.
func All() []Manager {
	var all []Manager
	for _, name := range slices.Sorted(maps.Keys(managers)) {
		all = append(all, managers[name])
	}
	return all
}

// Of returns the package manager of a release. An unknown distribution is treated as Debian.
func Of(release distribution.Release) Manager { return managers[release.Like().Manager] }

// For returns the package manager of a host.
func For(host *fact.Host) Manager {
	release, _ := distribution.Of(host)
	return Of(release)
}

// parameters returns the start of an embedded script. It sets the arguments to the package names.
func parameters(names []string) string {
	return "set -- " + shell.Join(names...) + "\n" +
		shell.Set("exit_busy", strconv.Itoa(ExitBusy), "package_mark", packageMark, "lists_mark", listsMark, "sources_mark", sourcesMark)
}
