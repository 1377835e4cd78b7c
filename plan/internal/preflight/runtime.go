package preflight

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// CheckRuntime refuses to change the runtime of an installed host, because nothing would manage the
// old runtime's containers.
func CheckRuntime(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	if !host.RunsContainers() {
		return nil
	}
	for _, r := range component.RuntimeKinds() {
		installed := o.Facts.Host.State.Resources[string(layout.UnitID(r.Unit))] != nil
		if installed && r.Kind != inv.Runtime.Kind {
			return []model.Problem{{Code: "runtime-change", Host: host.Name, Summary: fmt.Sprintf("its containers run in %s, but the inventory specifies runtime %q", r.Kind, inv.Runtime.Kind),
				Hint: "set the previous runtime again; all hosts use the same runtime, so another runtime needs a new cluster"}}
		}
	}
	if own, ok := runtimeChecks[inv.Runtime.Kind]; ok {
		return own.check(inv, host, o)
	}
	return nil
}

// runtimeChecks holds the checks that only one runtime needs, with their queries.
var runtimeChecks = map[string]struct {
	check   func(*inventory.Inventory, inventory.Host, model.Observation) []model.Problem
	queries func(*inventory.Inventory, inventory.Host) []fact.Query
}{
	inventory.RuntimeContainerd: {checkLibrary, containerdQueries},
	inventory.RuntimeDocker:     {checkDockerSource, dockerQueries},
}

// containerdGlibc is the glibc version that containerd's official releases need. Since 2.1 they are
// built on Ubuntu 22.04 (https://github.com/containerd/containerd/pull/11685).
const containerdGlibc = "2.34"

// checkLibrary reports a glibc that is too old for the containerd release to start. The check is
// skipped if the user pins the archive's digest, because that build may be statically linked.
func checkLibrary(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	version := inv.Runtime.Version
	major, minor := 0, 0
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil || major < 2 || major == 2 && minor < 1 {
		return nil
	}
	release, _ := distribution.Of(&o.Facts.Host)
	installed, _ := o.Facts.Host.State.Record(string(resource.NewID(resource.KindArtifact, layout.ReleaseContainerd)))
	pin := component.Release{Name: layout.ReleaseContainerd, Architecture: host.Arch()}.PinName()
	if release.Runs(containerdGlibc) || inv.Artifacts.SHA256[pin] != "" || installed.Version == version {
		return nil
	}
	return []model.Problem{{Code: "old-glibc", Host: host.Name, Summary: fmt.Sprintf("its C library is glibc %s, and containerd %s needs %s or newer", release.Glibc, version, containerdGlibc),
		Hint: "upgrade it to " + distribution.Choice() + "; or put containerd's static release into a mirror (artifacts.source) and pin it in artifacts.sha256 as \"" + pin + "\""}}
}

// checkDockerSource refuses to install a second Docker on a host. The two daemons would share one
// socket and one data directory.
func checkDockerSource(inv *inventory.Inventory, host inventory.Host, o model.Observation) []model.Problem {
	rt := inv.Runtime
	if rt.Version == "" {
		if problems := checkDockerPackage(rt, host, o); len(problems) > 0 {
			return problems
		}
		if o.Facts.Host.State.Resources[string(resource.NewID(resource.KindArtifact, layout.ReleaseDocker))] != nil {
			return []model.Problem{{Code: "docker-source", Host: host.Name, Summary: fmt.Sprintf("its Docker was installed from a release, but the inventory specifies package %q", rt.Package),
				Hint: "set `version` again; all hosts get Docker from the same source, so a switch to the package needs a new cluster"}}
		}
		return nil
	}
	var problems []model.Problem
	for _, name := range dockerPackages() {
		if found, err := o.Facts.Package(name); err == nil && found.Installed {
			problems = append(problems, model.Problem{Code: "docker-source", Host: host.Name, Summary: fmt.Sprintf("has the package %s, but the inventory specifies the Docker release %s", name, rt.Version),
				Hint: "remove that package first, or set `package` instead of `version`"})
		}
	}
	return problems
}

// checkDockerPackage reports a Docker package that is too old for cri-dockerd. Otherwise the error
// would appear only when cri-dockerd starts.
func checkDockerPackage(rt inventory.Runtime, host inventory.Host, o model.Observation) []model.Problem {
	if !host.IsNode() {
		return nil
	}
	version := ""
	if found, err := o.Facts.Package(rt.Package); err == nil && found.Installed {
		version = found.Version
	} else if release, ok := distribution.Of(&o.Facts.Host); ok && rt.Package == "docker.io" {
		version = release.Docker
	}
	// The format is EPOCH:MAJOR.MINOR…, and only the major version matters.
	if _, rest, ok := strings.Cut(version, ":"); ok {
		version = rest
	}
	major, needed := 0, 0
	if _, err := fmt.Sscanf(version, "%d.", &major); err != nil {
		return nil // the version is unknown or has another format
	}
	if _, err := fmt.Sscanf(rt.DockerNeeded(), "%d.", &needed); err != nil || major >= needed {
		return nil
	}
	return []model.Problem{{Code: "old-docker", Host: host.Name, Summary: fmt.Sprintf("its package %s is Docker %s, and cri-dockerd %s needs Docker %s or newer", rt.Package, version, rt.CRIDockerdVersion, rt.DockerNeeded()),
		Hint: "set `version` in the runtime block to install Docker's own release, or set a newer `package`"}}
}

// dockerPackages returns the known packages that contain Docker Engine.
func dockerPackages() []string { return []string{"docker-ce", "docker.io"} }

// RuntimeQueries returns the queries that only the runtime preflight checks need.
func RuntimeQueries(inv *inventory.Inventory, host inventory.Host) []fact.Query {
	if own, ok := runtimeChecks[inv.Runtime.Kind]; ok && host.RunsContainers() {
		return own.queries(inv, host)
	}
	return nil
}

func containerdQueries(inv *inventory.Inventory, host inventory.Host) []fact.Query {
	return []fact.Query{containerdDropIns.Query(), dropInSettingsQuery(inv, host.Runtime)}
}

func dockerQueries(inv *inventory.Inventory, _ inventory.Host) []fact.Query {
	if inv.Runtime.Version == "" {
		return nil
	}
	var queries []fact.Query
	for _, name := range dockerPackages() {
		queries = append(queries, fact.Query{Kind: fact.KindPackage, Name: name})
	}
	return queries
}
