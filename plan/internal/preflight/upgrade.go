package preflight

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// setVersion formats a version as an inventory attribute, for hints.
func setVersion(version string) string { return fmt.Sprintf("`version = %q`", version) }

// nextMinor returns the minor version that follows the given version.
func nextMinor(version string) string {
	major, rest, _ := strings.Cut(inventory.MinorOf(version), ".")
	n, _ := strconv.Atoi(rest) // a release version always has a numeric minor
	return fmt.Sprintf("%s.%d", major, n+1)
}

// CheckSkew reports components whose current version does not allow an upgrade to the inventory's
// version. No component may be newer than that version, and each may be older only by its allowed
// number of minor versions. If the check passes, every step of the upgrade satisfies the Kubernetes
// version skew policy. In a downgrade, components may be newer by one minor version.
func CheckSkew(p *model.Index, o model.Observed, downgrade bool) []model.Problem {
	target := p.Inventory.Cluster.Version
	minor := inventory.MinorOf(target)
	servers := model.ByVersion(p.Versions(o, model.APIServerVersion()))
	if len(servers) > 1 && inventory.MinorsBetween(servers[0].Version, servers[len(servers)-1].Version) > 1 {
		oldest, newest := servers[0], servers[len(servers)-1]
		return []model.Problem{{Code: "api-server-skew", Host: oldest.Place(), Summary: fmt.Sprintf("%s, and %s: they may be at most one minor version apart", oldest.State(model.APIServerVersion()), newest.State(model.APIServerVersion())),
			Hint: fmt.Sprintf("set %s in the cluster block, and move the older manifest away on %s; the next apply reinstalls it:\nmv %s /root/", setVersion(newest.Version), oldest.Hosts(), layout.ManifestPath(layout.APIServerPod))}}
	}
	oldest := target // the oldest API server version
	if len(servers) > 0 {
		oldest = servers[0].Version
	}
	var problems []model.Problem
	newer, skipped := false, false
	for i, program := range model.KubernetesComponents() {
		for _, group := range model.ByVersion(p.Versions(o, program)) {
			distance := inventory.MinorsBetween(group.Version, target)
			what := fmt.Sprintf("%s, but the inventory specifies %s", group.State(program), target)
			switch {
			case distance == -1 && downgrade:
			case distance < 0 && i == 0:
				newer = true
				problems = append(problems, model.Problem{Code: "kubernetes-downgrade", Host: group.Place(), Summary: what + ": a cluster can go back by only one minor version, because an older one may be unable to read its data",
					Hint: fmt.Sprintf("set %s in the cluster block again, or restore a backup of the older version into a new cluster", setVersion(group.Version))})
			case distance < 0 && !newer:
				problems = append(problems, model.Problem{Code: "component-too-new", Host: group.Place(), Summary: what + ": no component may be newer than the API servers",
					Hint: fmt.Sprintf("set %s in the cluster block: the API servers are upgraded to it first", setVersion(group.Version))})
			case distance > program.Behind && program.Behind == 1 && !skipped:
				skipped = i == 0
				problems = append(problems, model.Problem{Code: "minor-version-skipped", Host: group.Place(), Summary: what + ": no minor version may be skipped", Hint: passThrough(nextMinor(group.Version), target)})
			case distance > program.Behind && program.Behind > 1:
				problems = append(problems, model.Problem{Code: "component-too-old", Host: group.Place(), Summary: fmt.Sprintf("%s: API servers of %s do not support %s that are more than %d minor versions older", what, minor, program.Plural, program.Behind),
					Hint: fmt.Sprintf("upgrade %s first: set %s (the API servers' version) in the cluster block and apply; then set it to %q again", group.Hosts(), setVersion(oldest), target)})
			}
		}
	}
	return problems
}

// passThrough returns a hint that tells the user to upgrade to an intermediate minor version first.
func passThrough(minor, target string) string {
	patch := inventory.PatchOf(minor)
	if patch == "" {
		return fmt.Sprintf("upgrade to a patch release of %s first, with a kinstall version that supports it; this version supports %s", minor, strings.Join(inventory.SupportedMinors(), ", "))
	}
	return fmt.Sprintf("upgrade to %s first: set %s in the cluster block (or another patch of %s) and apply, then set it to %q again", minor, setVersion(patch), minor, target)
}

// CheckLeftOut refuses a minor upgrade that excludes the host of an API server. Components on other
// hosts would become newer than that API server.
func CheckLeftOut(p *model.Index, o model.Observed) []model.Problem {
	target := p.Inventory.Cluster.Version
	var left, silent []string
	for _, f := range p.Versions(o, model.APIServerVersion()) {
		if !p.Covers(f.Host) && inventory.MinorsBetween(f.Version, target) > 0 {
			left = append(left, fmt.Sprintf("%s (%s)", f.Host, f.Version))
		}
	}
	for _, h := range p.Inventory.With(inventory.RoleMaster) {
		if _, known := o.Learnt(h.Name); !known {
			silent = append(silent, h.Name)
		}
	}
	var problems []model.Problem
	if len(left) > 0 {
		problems = append(problems, model.Problem{Code: "upgrade-limit", Host: model.Cluster, Summary: fmt.Sprintf("-limit excludes API servers that are older than %s: %s; upgraded components on other hosts would be newer than these API servers", target, model.Enumerate(left)),
			Hint: "omit -limit, or include all control-plane nodes; workers can be upgraded later"})
	}
	if len(silent) > 0 {
		problems = append(problems, model.Problem{Code: "api-server-version-unknown", Host: model.Cluster, Summary: fmt.Sprintf("can't read the version of the API server on %s; a minor upgrade needs the versions of all API servers, because none may be more than one minor version behind, or older than another component", model.Enumerate(silent)),
			Hint: "make the host reachable; or, if it is permanently lost, remove it from the inventory first"})
	}
	return problems
}

// CheckRunningKubelets reports control-plane nodes whose kubelet is not running. An upgrade changes
// the API server before the kubelet, so the old kubelet must be running to start the new API
// server.
func CheckRunningKubelets(p *model.Index, o model.Observed) []model.Problem {
	target := p.Inventory.Cluster.Version
	var problems []model.Problem
	for _, f := range p.Versions(o, model.APIServerVersion()) {
		facts, _ := o.Learnt(f.Host)
		unit, err := facts.Unit(layout.KubeletUnit)
		if err != nil || unit.Running() || f.Version == target {
			continue
		}
		state := cmp.Or(unit.Trouble(), unit.ActiveState)
		problems = append(problems, model.Problem{Code: "upgrade-kubelet-stopped", Host: f.Host, Summary: fmt.Sprintf("%s is not running (%s), but it must start the new version of the API server", layout.KubeletUnit, state),
			Hint: fmt.Sprintf("start it first: set %s in the cluster block again and apply, or check it on the host:\nsystemctl status %s", setVersion(f.Version), layout.KubeletUnit)})
	}
	return problems
}

// CheckEtcdVersions reports upgrade paths that etcd does not support
// (https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/).
func CheckEtcdVersions(p *model.Index, o model.Observed) []model.Problem {
	target := p.Inventory.Etcd.Version
	var problems []model.Problem
	etcd := model.OtherSoftware(p.Inventory)[0].Versioned
	for _, group := range model.ByVersion(p.Versions(o, etcd)) {
		what := fmt.Sprintf("%s, but the inventory specifies %s", group.State(etcd), target)
		first := inventory.EtcdBefore(inventory.MinorOf(target))
		switch distance := inventory.MinorsBetween(group.Version, target); {
		case distance < 0:
			problems = append(problems, model.Problem{Code: "etcd-downgrade", Host: group.Place(), Summary: what + ": etcd can't be downgraded to an earlier minor version with its existing data",
				Hint: fmt.Sprintf("set %s in the etcd block again", setVersion(group.Version))})
		case distance > 1:
			problems = append(problems, model.Problem{Code: "minor-version-skipped", Host: group.Place(), Summary: what + ": no minor version may be skipped",
				Hint: fmt.Sprintf("set `version` in the etcd block to the newest patch of %s and apply, then upgrade to %s", nextMinor(group.Version), target)})
		case distance == 1 && first != "" && inventory.CompareVersions(group.Version, first) < 0:
			problems = append(problems, model.Problem{Code: "etcd-patch-first", Host: group.Place(), Summary: what + fmt.Sprintf(": etcd must first be upgraded to %s or newer", first),
				Hint: fmt.Sprintf("set %s in the etcd block and apply, then upgrade to %s; see https://etcd.io/docs/v%s/upgrades/", setVersion(first), target, inventory.MinorOf(target))})
		}
	}
	return problems
}

// CheckEtcdQuorum reports a problem if etcd has no quorum, because an upgraded API server could
// then not become ready.
func CheckEtcdQuorum(o model.Observed) []model.Problem {
	members, err := o.Cluster.EtcdMembers()
	if err != nil || members.Quorum {
		return nil // if etcd does not answer, a later step waits for etcd before the API servers change
	}
	return []model.Problem{{Code: "etcd-no-quorum", Host: model.Cluster, Summary: "etcd has no quorum", Hint: "repair etcd before an upgrade; check the logs of its members:\njournalctl -u " + layout.EtcdService}}
}

// upgradeNeeds is the disk space, in bytes, that an upgrade needs to store the new binaries and
// images beside the old ones.
const upgradeNeeds = 1 << 30

// CheckUpgradeDisk reports hosts without enough disk space for the new version beside the old one.
func CheckUpgradeDisk(p *model.Index, o model.Observed) []model.Problem {
	var problems []model.Problem
	for _, name := range p.Hosts() {
		facts, ok := o.Learnt(name)
		if !ok || len(facts.Host.State.Resources) == 0 {
			continue // checkDisk covers hosts that are not installed yet
		}
		for _, path := range []string{"/", "/var/lib"} {
			if free, known := facts.Host.DiskFree[path]; known && free < upgradeNeeds {
				problems = append(problems, model.Problem{Code: "disk-space", Host: name, Summary: fmt.Sprintf("%s has %d MiB free, %d MiB are needed to install the new version beside the running one", path, free>>20, int64(upgradeNeeds)>>20), Hint: "free some space, or grow the disk"})
				break
			}
		}
	}
	return problems
}
