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

// CheckSkew compares the observed versions with the API servers' target version. No component may
// be newer, and each may be older only by its allowed skew. Every step of the upgrade then
// satisfies the Kubernetes version skew policy.
func CheckSkew(p *model.Index, o model.Observed) []model.Problem {
	target := p.Inventory.Cluster.Version
	minor := inventory.MinorOf(target)
	servers := model.ByVersion(p.Versions(o, model.APIServerVersion()))
	if len(servers) > 1 && inventory.MinorsBetween(servers[0].Version, servers[len(servers)-1].Version) > 1 {
		oldest, newest := servers[0], servers[len(servers)-1]
		return []model.Problem{{Host: oldest.Place(), Summary: fmt.Sprintf("%s, and %s: they may be one minor version apart, not more", oldest.State(model.APIServerVersion()), newest.State(model.APIServerVersion())),
			Hint: fmt.Sprintf("set %s in the cluster block, and take away the older manifest on %s; the next apply installs it anew:\nmv %s /root/", setVersion(newest.Version), oldest.Hosts(), layout.ManifestPath(layout.APIServerPod))}}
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
			what := fmt.Sprintf("%s, and the inventory says %s", group.State(program), target)
			switch {
			case distance < 0 && i == 0:
				newer = true
				problems = append(problems, model.Problem{Host: group.Place(), Summary: what + ": Kubernetes does not go back a minor version, because an older one may not be able to read what a newer one has stored",
					Hint: fmt.Sprintf("set %s in the cluster block again; what did not come so far yet is upgraded then. To go back for good, restore a snapshot of etcd from before the upgrade into a new cluster", setVersion(group.Version))})
			case distance < 0 && !newer:
				problems = append(problems, model.Problem{Host: group.Place(), Summary: what + ": nothing may be newer than the API servers",
					Hint: fmt.Sprintf("set %s in the cluster block: the API servers are upgraded to it first", setVersion(group.Version))})
			case distance > program.Behind && program.Behind == 1 && !skipped:
				skipped = i == 0
				problems = append(problems, model.Problem{Host: group.Place(), Summary: what + ": no minor version may be skipped", Hint: passThrough(nextMinor(group.Version), target)})
			case distance > program.Behind && program.Behind > 1:
				problems = append(problems, model.Problem{Host: group.Place(), Summary: fmt.Sprintf("%s: API servers of %s support no %s that are more than %d minor versions older", what, minor, program.Plural, program.Behind),
					Hint: fmt.Sprintf("upgrade %s first: set %s in the cluster block, which the API servers have, and apply; then set it to %q again", group.Hosts(), setVersion(oldest), target)})
			}
		}
	}
	return problems
}

// passThrough returns a hint on upgrading through an intermediate minor version.
func passThrough(minor, target string) string {
	patch := inventory.PatchOf(minor)
	if patch == "" {
		return fmt.Sprintf("upgrade to a patch of %s first, with a kinstall that knows it; this one knows %s", minor, strings.Join(inventory.SupportedMinors(), ", "))
	}
	return fmt.Sprintf("go to %s first: set %s in the cluster block (or another patch of %s) and apply, then set it to %q again", minor, setVersion(patch), minor, target)
}

// CheckLeftOut refuses a minor upgrade that would leave an API server behind, because components on
// other hosts would become newer than that server.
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
		problems = append(problems, model.Problem{Host: model.Cluster, Summary: fmt.Sprintf("-limit leaves out API servers that are older than %s: %s; what is upgraded on other hosts would be newer than they are", target, model.Enumerate(left)),
			Hint: "leave -limit away, or name all masters; workers can be left for later"})
	}
	if len(silent) > 0 {
		problems = append(problems, model.Problem{Host: model.Cluster, Summary: fmt.Sprintf("the API server of %s can't be asked for its version, and a new minor version needs all of them: none may be older by more than one, and nothing newer than any", model.Enumerate(silent)),
			Hint: "make the host reachable; or take it out of the inventory first, if it is gone for good"})
	}
	return problems
}

// CheckRunningKubelets reports control-plane nodes whose kubelet is not running. The kubelet must
// start the new API server before it is upgraded itself.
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
		problems = append(problems, model.Problem{Host: f.Host, Summary: fmt.Sprintf("%s does not run (%s), which has to start the API server's new version", layout.KubeletUnit, state),
			Hint: fmt.Sprintf("start it first: set %s in the cluster block again and apply, or look at it on the host:\nsystemctl status %s", setVersion(f.Version), layout.KubeletUnit)})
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
		what := fmt.Sprintf("%s, and the inventory says %s", group.State(etcd), target)
		first := inventory.EtcdBefore(inventory.MinorOf(target))
		switch distance := inventory.MinorsBetween(group.Version, target); {
		case distance < 0:
			problems = append(problems, model.Problem{Host: group.Place(), Summary: what + ": etcd does not go back a minor version with the data it has",
				Hint: fmt.Sprintf("set %s in the etcd block again", setVersion(group.Version))})
		case distance > 1:
			problems = append(problems, model.Problem{Host: group.Place(), Summary: what + ": no minor version may be skipped",
				Hint: fmt.Sprintf("set `version` in the etcd block to the newest patch of %s and apply, then go on to %s", nextMinor(group.Version), target)})
		case distance == 1 && first != "" && inventory.CompareVersions(group.Version, first) < 0:
			problems = append(problems, model.Problem{Host: group.Place(), Summary: what + fmt.Sprintf(": members that were removed long ago may come back, unless etcd was %s or newer before", first),
				Hint: fmt.Sprintf("set %s in the etcd block and apply, then go on to %s; see https://etcd.io/blog/2025/zombie_members_upgrade/", setVersion(first), target)})
		}
	}
	return problems
}

// CheckEtcdQuorum reports an etcd without a quorum, which could not serve an upgraded API server.
func CheckEtcdQuorum(o model.Observed) []model.Problem {
	members, err := o.Cluster.EtcdMembers()
	if err != nil || members.Quorum {
		return nil // if etcd does not answer, a gate waits for it before the API servers change
	}
	return []model.Problem{{Host: model.Cluster, Summary: "etcd has no leader that a majority follows", Hint: "heal etcd before an upgrade: look at its members' logs\njournalctl -u " + layout.EtcdService}}
}

// upgradeNeeds is the disk space for the new binaries and images while the old ones are kept.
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
				problems = append(problems, model.Problem{Host: name, Summary: fmt.Sprintf("%s has %d MiB free, %d MiB are needed for the new version beside the one that runs", path, free>>20, int64(upgradeNeeds)>>20), Hint: "free some space, or grow the disk"})
				break
			}
		}
	}
	return problems
}
