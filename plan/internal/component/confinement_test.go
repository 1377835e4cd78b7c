package component_test

import (
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// access is one use of a path or port by a service that SELinux confines.
type access struct{ service, kind, object string }

// accessRule is a row of the access table in docs/reference/selinux.md.
type accessRule struct {
	service, kind string
	paths         []string // patterns; none for a port
	needs         []string // labels and booleans
}

// confinedUnits maps each unit that runs a confined daemon to the daemon's name in the table.
var confinedUnits = map[string]string{
	layout.HaproxyUnit: "HAProxy", layout.LocalUnit: "HAProxy", layout.EtcdProxyUnit: "HAProxy", layout.NginxUnit: "nginx", layout.KeepalivedUnit: "keepalived", layout.BirdUnit: "BIRD",
}

var (
	codeSpan     = regexp.MustCompile("`[^`]+`")
	absolutePath = regexp.MustCompile(`(?:^|[\s"=:@])(/[\w.*/-]+)`)
	portUse      = regexp.MustCompile(`^(?:(bind|listen) (?:\S*:)?|server (?:\S+ )?\S+:)(\d+)\b`)
	scriptPort   = regexp.MustCompile(`/dev/tcp/[^/]+/(\d+)`)
)

func accessRules(t *testing.T) []accessRule {
	t.Helper()
	page, err := os.ReadFile(plantest.Path("docs/reference/selinux.md"))
	if err != nil {
		t.Fatal(err)
	}
	spans := func(text string) (all []string) {
		for _, span := range codeSpan.FindAllString(text, -1) {
			all = append(all, strings.Trim(span, "`"))
		}
		return all
	}
	_, table, _ := strings.Cut(string(page), "| RHEL | Debian |\n")
	var rules []accessRule
	for line := range strings.Lines(table) {
		if cells := strings.Split(strings.TrimPrefix(line, "| "), " | "); len(cells) == 5 {
			rules = append(rules, accessRule{cells[0], cells[1], spans(cells[2]), spans(cells[3] + cells[4])})
		}
	}
	return rules
}

// allows reports whether the rule covers an access by a unit that has the given permissions.
func (r accessRule) allows(a access, allowed resource.Allowed) bool {
	if r.service != a.service || r.kind != a.kind {
		return false
	}
	port, err := strconv.Atoi(a.object)
	if err != nil {
		return slices.ContainsFunc(r.paths, func(pattern string) bool { ok, _ := path.Match(pattern, a.object); return ok })
	}
	return !slices.ContainsFunc(r.needs, func(need string) bool {
		return !slices.Contains(allowed.Booleans, need) && (need != "http_port_t" || !slices.Contains(allowed.Ports, port))
	})
}

func pathsIn(line string) []string {
	var paths []string
	for _, found := range absolutePath.FindAllStringSubmatch(line, -1) {
		paths = append(paths, found[1])
	}
	return paths
}

// fileAccesses returns the accesses that a file causes. service is the file's reader, or the daemon
// that a unit file starts. It is "" if that program is unconfined.
func fileAccesses(service string, f resource.File) []access {
	isUnit := strings.HasPrefix(f.Path, layout.UnitDirectory+"/")
	var all []access
	if !isUnit {
		all = append(all, access{service, "read", f.Path})
	}
	for line := range strings.Lines(f.Content) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "#"):
		case isUnit:
			all = append(all, unitAccesses(service, line)...)
		case strings.HasSuffix(f.Path, ".sh"): // the daemon runs only the health check
			if found := scriptPort.FindStringSubmatch(line); found != nil {
				all = append(all, access{service, "connect", found[1]})
			}
		default:
			all = append(all, settingAccesses(service, line)...)
		}
	}
	return slices.DeleteFunc(all, func(a access) bool { return a.service == "" })
}

// unitAccesses returns the accesses in one line of a unit file.
func unitAccesses(service, line string) []access {
	key, _, _ := strings.Cut(line, "=")
	paths := pathsIn(strings.NewReplacer("=-+", "=", "=-", "=", "=+", "=").Replace(line))
	switch {
	case len(paths) == 0:
		return nil
	case key == "EnvironmentFile", key == "LoadCredential":
		return []access{{"systemd", "read", paths[0]}}
	case key == "ListenStream":
		return []access{{"systemd", "write", paths[0]}}
	case !strings.HasPrefix(key, "Exec"):
		return nil
	}
	all := []access{{"systemd", "execute", paths[0]}}
	if !strings.EqualFold(path.Base(paths[0]), service) {
		return all
	}
	for _, p := range paths[1:] {
		kind := "read"
		if strings.Contains(line, "-p "+p) {
			kind = "write"
		}
		all = append(all, access{service, kind, p})
	}
	return all
}

// settingAccesses returns the accesses in one line of a daemon's configuration.
func settingAccesses(service, line string) []access {
	if found := portUse.FindStringSubmatch(line); found != nil && found[1] != "" {
		return []access{{service, "listen", found[2]}}
	} else if found != nil {
		return []access{{service, "connect", found[2]}}
	}
	var all []access
	for i, p := range pathsIn(line) {
		kind := "read"
		switch directive, _, _ := strings.Cut(line, " "); {
		case strings.Contains(line, " uri "+p), strings.Contains(line, " path "+p):
			continue
		case directive == "script" && i == 0, directive == "install":
			kind = "execute"
		case directive == "log", directive == "stats":
			kind = "write"
		}
		all = append(all, access{service, kind, p})
	}
	return all
}

// accesses returns the accesses of all confined services in a plan, each with the SELinux
// permissions that its unit gets.
func accesses(p *plan.Plan, rules []accessRule) map[access]resource.Allowed {
	all := map[access]resource.Allowed{}
	add := func(service string, f resource.File, allowed resource.Allowed) {
		for _, variant := range append(slices.Collect(maps.Values(f.Elsewhere)), f) {
			for _, a := range fileAccesses(service, variant) {
				all[a] = allowed
			}
		}
	}
	for _, s := range p.Steps {
		switch r := s.Resource.(type) {
		case resource.Unit:
			for _, input := range r.Inputs {
				if f, ok := input.(resource.File); ok && confinedUnits[r.Name] != "" {
					add(confinedUnits[r.Name], f, r.Allowed)
				}
			}
		case resource.File:
			if strings.HasPrefix(r.Path, layout.UnitDirectory+"/") {
				add("", r, resource.Allowed{})
			}
			// System services, such as NetworkManager, have no unit in the plan.
			for _, rule := range rules {
				daemon := rule.service == "systemd" || slices.Contains(slices.Collect(maps.Values(confinedUnits)), rule.service)
				if !daemon && rule.allows(access{rule.service, "read", r.Path}, resource.Allowed{}) {
					add(rule.service, r, resource.Allowed{})
				}
			}
		}
	}
	return all
}

// TestConfinedServices checks the rendered files against the access table. Before you add a row to
// the table, look the access up in the SELinux policies of RHEL and Debian. Every row must be used.
func TestConfinedServices(t *testing.T) {
	rules, used := accessRules(t), map[int]bool{}
	inventories := plantest.Variants(t)
	inventories["userspace datapath"] = plantest.Load(t, "openvswitch")
	for name, inv := range inventories {
		for a, allowed := range accesses(plantest.Compile(t, inv), rules) {
			at := slices.IndexFunc(rules, func(r accessRule) bool { return r.allows(a, allowed) })
			if used[at] = true; at < 0 {
				t.Errorf("%s: the access table does not let %s %s %s", name, a.service, a.kind, a.object)
			}
		}
	}
	for i, r := range rules {
		if !used[i] {
			t.Errorf("no file uses the row %v", r)
		}
	}
}

// A cluster in which HAProxy reads the CA in /etc/kubernetes moves to the new files by rolling
// reloads. The old CA file is deleted afterwards.
func TestMoveToConfinedPaths(t *testing.T) {
	inv := plantest.Load(t, "virtual-address") // its load balancers are not nodes
	inv.LoadBalancer.Kind = inventory.BalancerHAProxy
	earlier := plantest.CompileWith(t, inv, plantest.ModelCA())
	back := strings.NewReplacer(layout.HAProxyCAFile, layout.CAFile, layout.KeepalivedInterface, "/run/kinstall/keepalived-interface.conf", "/usr/bin/env ", "")
	old := func(r resource.Resource) resource.Resource {
		switch f := r.(type) {
		case resource.File:
			f.Content = back.Replace(f.Content)
			f.SHA256 = resource.SHA256([]byte(f.Content))
			return f
		case resource.AuthorityFile:
			f.Path = back.Replace(f.Path)
			return f
		}
		return r
	}
	steps := slices.Clone(earlier.Steps)
	for i := range steps {
		s := &steps[i]
		s.Resource, s.After = old(s.Resource), slices.Clone(s.After)
		for j, id := range s.After {
			s.After[j] = plan.StepID(back.Replace(string(id)))
		}
		if unit, ok := s.Resource.(resource.Unit); ok {
			unit.Inputs = slices.Clone(unit.Inputs)
			for j, input := range unit.Inputs {
				unit.Inputs[j] = old(input).(resource.Input)
			}
			s.Resource = unit
		}
	}
	copy(earlier.Steps, steps)
	w := plantest.NewWorld(t, plantest.ModelCA())
	w.Install(earlier)

	p := plantest.CompileWith(t, inv, plantest.ModelCA())
	delta := p.Diff(w.Observe(p))
	plantest.KeepsPhases(t, delta, delta.Graph())
	items := plantest.ItemsOf(delta)
	for _, host := range inv.LoadBalancer.Hosts {
		removal := items[plan.NewStepID(host, resource.AuthorityFile{Path: layout.CAFile}.ID())]
		if removal == nil || removal.Change.Action != resource.Delete {
			t.Fatalf("%s keeps the old CA file", host)
		}
		for _, unit := range []string{layout.HaproxyUnit, layout.KeepalivedUnit} {
			id := plan.NewStepID(host, layout.UnitID(unit))
			rolling := slices.ContainsFunc(delta.Turns, func(turn plan.Turn) bool { return turn.Step == id })
			if got := fmt.Sprint(items[id].Change.Action, " ", rolling, " ", slices.Contains(removal.Step.After, id)); got != "reload true true" {
				t.Errorf("%s: action, rolling update, before the deletion: %s", id, got)
			}
		}
	}
	w.Install(p)
	for _, item := range p.Diff(w.Observe(p)).Items {
		if item.Change.Changes() && item.Step.Host != plan.Operator {
			t.Errorf("afterwards: %s %s", item.Change.Action, item.Step.ID())
		}
	}
}
