package intent

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/Masterminds/semver/v3"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/internal/apply"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/upgrade"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Line is one sentence of a plan's summary.
type Line struct {
	Kind string `json:"kind"` // "host", "version", "addon", "setting" or "workloads"
	Text string `json:"text"`
}

// The kinds of lines, in the order of a summary.
const (
	Host      = "host"
	Version   = "version"
	Addon     = "addon"
	Setting   = "setting"
	Workloads = "workloads"
)

// Summary is the meaning of a plan.
type Summary struct {
	Lines        []Line
	Edits        []Edit
	Trust        []model.Problem
	Predecessors map[model.StepID]Predecessor
}

type summarizer struct {
	Summary
	d *apply.Delta
	// told holds the settings and the blocks that a line covers already.
	told map[string]bool
}

// Summarize describes a delta, and the edits that have led to it.
func Summarize(d *apply.Delta, edits []Edit) Summary {
	s := &summarizer{d: d, told: map[string]bool{}, Summary: Summary{Edits: slices.Clone(edits)}}
	if !slices.ContainsFunc(d.Plan.Inventory.Hosts, func(h inventory.Host) bool { return !isNew(s.d, h.Name) }) && len(edits) == 0 {
		return Summary{} // a first installation has its own overview
	}
	s.hosts()
	s.versions()
	s.addons()
	s.settings()
	s.drains()
	s.restarts()
	s.Trust, s.Predecessors = s.trustRisks(), predecessors(d)
	return s.Summary
}

func (s *summarizer) say(kind, format string, args ...any) {
	s.Lines = append(s.Lines, Line{kind, fmt.Sprintf(format, args...)})
}

func isNew(d *apply.Delta, host string) bool {
	facts, reached := d.Observed.Learnt(host)
	return reached && len(facts.Host.State.Resources) == 0
}

// with lists the settings of a new block, apart from defaults and the given rules.
func (s *summarizer) with(block, except string) string {
	i, found := slices.BinarySearchFunc(s.Edits, block, func(e Edit, name string) int { return strings.Compare(e.Setting, name) })
	if !found || !s.Edits[i].addsBlock() {
		return ""
	}
	s.told[block] = true
	var parts []string
	for _, e := range s.Edits[i].inside(s.Edits[i+1:]) {
		if !e.routine && !e.block && e.After != "" && !matches(ruleOf(e.Setting), except) && !ofControlPlane.MatchString(e.Setting+e.After) {
			parts = append(parts, strings.TrimPrefix(e.Setting, block+".")+" = "+e.After)
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return ", with " + strings.Join(parts, ", ")
}

// ofControlPlane matches the default label and taint of a control-plane node.
var ofControlPlane = regexp.MustCompile(`(labels\.|taints\[)"node-role.kubernetes.io/control-plane("""|:NoSchedule"\])$`)

func (s *summarizer) hosts() {
	installs := map[string]bool{}
	for _, item := range s.d.Items {
		installs[item.Step.Host] = installs[item.Step.Host] || item.Change.Action == resource.Create
	}
	var added groups
	for _, h := range s.d.Plan.Inventory.Hosts {
		if isNew(s.d, h.Name) && installs[h.Name] {
			with := s.with(inventory.HostBlock(h.Name), "host.address host.address_v6 host.roles ssh.fingerprint ssh.address") // the last two are risks
			added.add(nounOf(h)+"|"+with, fmt.Sprintf("%s (%s)", h.Name, h.Address))
		}
	}
	for _, key := range added.keys {
		noun, with, _ := strings.Cut(key, "|")
		s.say(Host, "Adds the %s%s.", named(noun, added.members[key]), with)
	}
	var removed []string
	for _, l := range s.d.Leaving {
		removed, s.told[inventory.HostBlock(l.Name)] = append(removed, l.Name), true
	}
	if len(removed) > 0 {
		s.say(Host, "Removes the %s.", named("host", removed))
	}
}

func nounOf(h inventory.Host) string {
	roles := strings.ReplaceAll(strings.Join(h.Roles, " and "), inventory.RoleMaster, "control-plane")
	switch {
	case roles == inventory.RoleWorker:
		return roles
	case h.IsNode():
		return roles + " node"
	}
	return strings.TrimSpace(roles + " host")
}

func named(noun string, names []string) string {
	if len(names) > 1 {
		noun += "s"
	}
	return noun + " " + some(names)
}

func verb(from, to string) string {
	old, oldErr := semver.NewVersion(from)
	if next, err := semver.NewVersion(to); oldErr == nil && err == nil && next.LessThan(old) {
		return "Downgrades"
	}
	return "Upgrades"
}

func (s *summarizer) versions() {
	if s.d.Upgrade == nil {
		return
	}
	for _, u := range s.d.Upgrade.Software {
		s.say(Version, "%s %s from %s to %s.", verb(u.From[0], u.To), u.Name, strings.Join(u.From, " and "), u.To)
	}
	for _, e := range s.Edits {
		if strings.HasSuffix(e.Setting, "version") && slices.ContainsFunc(s.d.Upgrade.Software, func(u upgrade.Upgraded) bool { return encode(u.To) == e.After }) {
			s.told[e.Setting] = true
		}
	}
}

func addonOf(item model.Item) string {
	if orphan, ok := item.Step.Resource.(resource.Orphan); ok {
		return orphan.Record.Addon
	}
	return component.AddonOf(item.Step.Resource)
}

// chartTitle matches NAME-VERSION.
var chartTitle = regexp.MustCompile(`^(.+?)-(v?\d+\.\d+.*)$`)

func (s *summarizer) addons() {
	changes := map[string][]model.Item{}
	for _, item := range s.d.Items {
		kind := item.Step.Resource.ID().Kind()
		if name := addonOf(item); name != "" && item.Change.Changes() && (kind == resource.KindObject || kind == resource.KindRelease) {
			changes[name] = append(changes[name], item)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		block := fmt.Sprintf("addon %q", name)
		s.Edits = slices.DeleteFunc(s.Edits, func(e Edit) bool { return e.Setting == block+".objects" })
		with, chart, effects := s.with(block, "addon.values addon.chart addon.version"), chartOf(changes[name]), effectsOf(changes[name])
		from, to := chartTitle.FindStringSubmatch(chart.Before), chartTitle.FindStringSubmatch(chart.After)
		switch {
		case s.told[block] && to != nil:
			s.say(Addon, "Adds the add-on %s, from the chart %s %s%s%s.", name, to[1], to[2], with, effects)
		case s.told[block]:
			s.say(Addon, "Adds the add-on %s%s%s.", name, with, effects)
		case !slices.ContainsFunc(s.d.Plan.Steps, func(step model.Step) bool { return component.AddonOf(step.Resource) == name }):
			s.told[block] = true
			s.say(Addon, "Removes the add-on %s%s.", name, effects)
		case from != nil && to != nil && from[1] == to[1]:
			if s.told[block+".version"] = true; name != to[1] {
				effects = ", in the add-on " + name + effects
			}
			s.say(Addon, "%s the chart %s from %s to %s%s.", verb(from[2], to[2]), to[1], from[2], to[2], effects)
		case slices.ContainsFunc(changes[name], func(item model.Item) bool { return item.Change.Action != resource.Deferred }):
			s.say(Addon, "Changes the add-on %s%s.", name, effects)
		}
	}
}

func chartOf(items []model.Item) resource.Field {
	for _, item := range items {
		if i := slices.IndexFunc(item.Change.Fields, func(f resource.Field) bool { return f.Name == "chart" }); i >= 0 {
			return item.Change.Fields[i]
		}
	}
	return resource.Field{}
}

// effectsOf counts the changed objects and the hooks of an add-on.
func effectsOf(items []model.Item) string {
	counts := map[resource.Action]int{}
	var parts, hooks []string
	for _, item := range items {
		if item.Step.Resource.ID().Kind() == resource.KindObject {
			counts[item.Change.Action]++
		}
		for _, f := range item.Change.Fields {
			if strings.HasSuffix(f.Name, " hook") && !slices.Contains(hooks, f.After) {
				hooks = append(hooks, f.After)
			}
		}
	}
	for _, action := range []resource.Action{resource.Create, resource.Update, resource.Replace, resource.Delete} {
		if counts[action] > 0 {
			parts = append(parts, string(action)+"s "+english.Count(counts[action], "object"))
		}
	}
	if len(hooks) > 0 {
		parts = append(parts, "runs the "+named("hook", hooks))
	}
	if len(parts) == 0 {
		return ""
	}
	return ": " + strings.Join(parts, ", ")
}

func (s *summarizer) settings() {
	hasSteps := s.d.Summary().Changes()+len(s.d.Problems)+len(s.d.Later) > 0
	running := s.scripts().keys
	for i, e := range s.Edits {
		if slices.ContainsFunc(running, func(name string) bool { return e.Setting == fmt.Sprintf("step %q.run", name) }) {
			continue
		}
		if s.Edits[i].When = timingOf(ruleOf(e.Setting)); s.Edits[i].When == "" && !hasSteps {
			if s.Edits[i].When = idle; ruleOf(e.Setting) == "step" {
				s.Edits[i].When = "on new hosts"
			}
		}
	}
	var rest []Edit
	for i := 0; i < len(s.Edits); i++ {
		e := s.Edits[i]
		inside := e.inside(s.Edits[i+1:])
		_, own := splitHost(e.Setting)
		switch {
		case s.told[e.Setting]:
			i += len(inside)
		case own == "": // a host that gets no step
			s.Lines, i = append(s.Lines, Line{Host, sentence(e.Setting, e)}), i+len(inside)
		case e.removesBlock() && ruleOf(e.Setting) == "addon":
			s.Lines, i = append(s.Lines, Line{Addon, "Removes the block " + e.Setting + "; this plan deletes none of its objects."}), i+len(inside)
		case e.addsBlock() && ruleOf(e.Setting) == "addon":
			s.say(Addon, "Adds the add-on %s%s; this plan changes none of its objects.", strings.Trim(strings.TrimPrefix(e.Setting, "addon "), `"`), s.with(e.Setting, "addon.values"))
			i += len(inside)
		case e.removesBlock():
			rest, i = append(rest, e), i+len(inside)
		case e.routine, e.addsBlock() && e.After == inventory.Present && slices.ContainsFunc(inside, func(e Edit) bool { return !e.routine }):
		default:
			rest = append(rest, e)
		}
	}
	for _, text := range byHosts(rest, sentence) {
		s.say(Setting, "%s", text)
	}
}
