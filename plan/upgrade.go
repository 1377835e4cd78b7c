package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// Upgrade is a version change on a running cluster.
type Upgrade struct {
	Software []Upgraded
	// Risks are warnings that a plan shows first.
	Risks []string

	minor bool // Kubernetes changes its minor version
}

// Upgraded is one piece of software whose version changes.
type Upgraded struct {
	Name string   `json:"name"` // "Kubernetes"
	From []string `json:"from"` // observed versions other than the target, oldest first
	To   string   `json:"to"`
	// Begun is true if some hosts already have the target version.
	Begun bool `json:"begun,omitempty"`
}

// kubernetesName is the name of Kubernetes in Upgrade.Software.
const kubernetesName = "Kubernetes"

// String returns a text such as "Kubernetes 1.35.4 → 1.36.3".
func (u Upgraded) String() string {
	text := fmt.Sprintf("%s %s → %s", u.Name, strings.Join(u.From, ", "), u.To)
	if u.Begun {
		text += " (begun)"
	}
	return text
}

// Title returns a text such as "Upgrade of Kubernetes 1.35.4 → 1.36.3".
func (u *Upgrade) Title() string {
	var all []string
	word := "Downgrade"
	for _, s := range u.Software {
		all = append(all, s.String())
		if inventory.CompareVersions(s.From[0], s.To) < 0 {
			word = "Upgrade"
		}
	}
	return word + " of " + strings.Join(all, ", ")
}

// software is a component and the version that the inventory sets for it.
type software struct {
	program
	wanted string
}

// otherSoftware returns the upgradable components other than Kubernetes.
func otherSoftware(inv *inventory.Inventory) []software {
	all := []software{{program{name: "etcd", plural: "members of etcd", found: ofArtifact(releaseEtcd)}, inv.Etcd.Version}}
	if inv.Runtime.Kind == inventory.RuntimeContainerd {
		all = append(all, software{program{name: "containerd", plural: "containerds", found: ofArtifact(releaseContainerd)}, inv.Runtime.Version})
	}
	return all
}

// upgraded compares the observed versions with the target. ok is false if all hosts have the target
// version.
func upgraded(name string, found []finding, wanted string) (u Upgraded, ok bool) {
	u = Upgraded{Name: name, To: wanted}
	for _, version := range distinct(found) {
		if version == wanted {
			u.Begun = true
		} else {
			u.From = append(u.From, version)
		}
	}
	return u, len(u.From) > 0
}

// upgrade returns the version changes of a plan, or nil if there are none.
func (p *Plan) upgrade(o Observed) *Upgrade {
	if !p.Inventory.Kubernetes() {
		return nil
	}
	u := &Upgrade{}
	target := p.Inventory.Cluster.Version
	elsewhere := func(f finding) bool { return !p.look().covers(f.host) }
	var found []finding
	for _, program := range kubernetesPrograms() {
		found = append(found, slices.DeleteFunc(p.look().findings(o, program), elsewhere)...)
	}
	if s, ok := upgraded(kubernetesName, found, target); ok {
		u.Software = append(u.Software, s)
		u.minor = slices.ContainsFunc(s.From, func(from string) bool { return inventory.MinorsBetween(from, target) != 0 })
		if inventory.CompareVersions(s.From[len(s.From)-1], target) > 0 && !u.minor {
			u.Risks = append(u.Risks, fmt.Sprintf("downgrade: Kubernetes goes back from %s to %s, and loses what was mended in between", s.From[len(s.From)-1], target))
		}
		if len(checkSkew(p.look(), o)) == 0 {
			u.Risks = append(u.Risks, p.skewMended(o)...)
			u.Risks = append(u.Risks, p.deprecated(o)...)
		}
	}
	for _, other := range otherSoftware(p.Inventory) {
		s, ok := upgraded(other.name, slices.DeleteFunc(p.look().findings(o, other.program), elsewhere), other.wanted)
		if !ok {
			continue
		}
		u.Software = append(u.Software, s)
		if last := s.From[len(s.From)-1]; inventory.CompareVersions(last, s.To) > 0 {
			u.Risks = append(u.Risks, fmt.Sprintf("downgrade: %s goes back from %s to %s", s.Name, last, s.To))
		}
	}
	if len(u.Software) == 0 {
		return nil
	}
	return u
}

// kubernetes reports whether the version of Kubernetes changes.
func (u *Upgrade) kubernetes() bool { return u != nil && u.Software[0].Name == kubernetesName }

// skewMended warns about components that already have the target version and are newer than an API
// server. The upgrade fixes that skew, because it starts with the API servers.
func (p *Plan) skewMended(o Observed) []string {
	servers := p.look().findings(o, serverProgram())
	if len(servers) == 0 {
		return nil
	}
	oldest := slices.MinFunc(servers, func(a, b finding) int { return inventory.CompareVersions(a.version, b.version) })
	var risks []string
	for _, program := range kubernetesPrograms()[1:] {
		for _, group := range byVersion(p.look().findings(o, program)) {
			if inventory.MinorsBetween(oldest.version, group.version) > 0 && inventory.MinorsBetween(group.version, p.Inventory.Cluster.Version) == 0 {
				risks = append(risks, fmt.Sprintf("version skew: %s, newer than the API server of %s, which is %s; the API servers come first and mend that",
					group.state(program), oldest.host, oldest.version))
			}
		}
	}
	return risks
}

// LaterQueries returns the additional cluster queries that depend on the observed versions.
func (p *Plan) LaterQueries(o Observed) []fact.Query {
	u := p.upgrade(o)
	if u == nil || !u.minor {
		return nil
	}
	var queries []fact.Query
	for _, f := range p.look().findings(o, serverProgram()) {
		queries = append(queries, fact.Query{Kind: fact.KindDeprecated, Name: f.host})
	}
	for _, host := range p.Hosts() {
		if p.look().evacuates(o, host) {
			queries = append(queries, fact.Query{Kind: fact.KindNode, Name: host, Pods: true})
		}
	}
	return queries
}

// deprecated warns about APIs that clients still request and that the new version has removed
// (https://kubernetes.io/docs/reference/using-api/deprecation-policy/).
func (p *Plan) deprecated(o Observed) []string {
	minor := inventory.MinorOf(p.Inventory.Cluster.Version)
	asked := map[string][]string{} // for each warning, the hosts whose API server reported it
	for _, f := range p.look().findings(o, serverProgram()) {
		found, err := o.Cluster.Deprecated(f.host)
		if err != nil {
			continue // not queried, because the minor version does not change
		}
		if found.Err != "" {
			text := fmt.Sprintf("deprecated APIs: whether somebody uses what %s lacks is not known: %s", minor, found.Err)
			asked[text] = append(asked[text], f.host)
		}
		for _, api := range found.APIs {
			if releaseForm.MatchString(api.Removed+".0") && inventory.CompareVersions(api.Removed, minor) <= 0 {
				text := fmt.Sprintf("deprecated API: %s is in use, and %s lacks it; its clients have to change first", api, minor)
				asked[text] = append(asked[text], f.host)
			}
		}
	}
	var risks []string
	for _, text := range slices.Sorted(maps.Keys(asked)) {
		risks = append(risks, fmt.Sprintf("%s (API server of %s)", text, enumerate(asked[text])))
	}
	return risks
}

// versionGroup is a set of hosts that run the same version of a component.
type versionGroup struct {
	version string
	names   []string
}

func (g versionGroup) hosts() string { return enumerate(g.names) }

// state returns a text such as "the kubelet of shaolin is 1.35.4" or "the kubelets of shaolin and
// wudang are 1.35.4".
func (g versionGroup) state(of program) string {
	if len(g.names) == 1 {
		return fmt.Sprintf("the %s of %s is %s", of.name, g.names[0], g.version)
	}
	return fmt.Sprintf("the %s of %s are %s", of.plural, g.hosts(), g.version)
}

// place returns the host that a problem of the group is reported for, or Cluster.
func (g versionGroup) place() string {
	if len(g.names) == 1 {
		return g.names[0]
	}
	return Cluster
}

// enumerate joins names as "a", "a and b", or "a, b and c".
func enumerate(names []string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// byVersion groups one component's findings by version, oldest first.
func byVersion(found []finding) []versionGroup {
	var groups []versionGroup
	for _, f := range found {
		i := slices.IndexFunc(groups, func(g versionGroup) bool { return g.version == f.version })
		if i < 0 {
			i = len(groups)
			groups = append(groups, versionGroup{version: f.version})
		}
		groups[i].names = append(groups[i].names, f.host)
	}
	slices.SortStableFunc(groups, func(a, b versionGroup) int { return inventory.CompareVersions(a.version, b.version) })
	return groups
}

// check reports version changes that are not allowed, and problems that must be fixed before an
// allowed upgrade.
func (u *Upgrade) check(p *Plan, o Observed) []Problem {
	if u == nil {
		return nil
	}
	problems := checkEtcdVersions(p.look(), o)
	if !u.kubernetes() {
		return problems
	}
	skew := checkSkew(p.look(), o)
	problems = append(problems, skew...)
	if len(skew) > 0 {
		return problems // a different version must be applied first
	}
	if u.minor {
		problems = append(problems, checkLeftOut(p.look(), o)...)
	}
	return slices.Concat(problems, checkRunningKubelets(p.look(), o), checkEtcdQuorum(o), checkUpgradeDisk(p.look(), o))
}
