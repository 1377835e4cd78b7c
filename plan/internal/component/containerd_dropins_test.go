package component_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/pelletier/go-toml/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	confD        = "/etc/containerd/conf.d"
	importsConfD = "imports = ['" + confD + "/*.toml']\n"
)

// runtimeHost simulates the container runtime of an inventory's first host. The queries about
// conf.d run in a real shell, on a temporary directory.
type runtimeHost struct {
	t          *testing.T
	p          *plan.Plan
	name       string
	path, unit string
	dropIns    string
	facts      fact.Set
	clock      time.Time
	config     fact.File
}

func newRuntimeHost(t *testing.T, name string, settings map[string]any) *runtimeHost {
	h := &runtimeHost{t: t, dropIns: t.TempDir(), clock: plantest.BenchTime, path: layout.ContainerdConfig, unit: layout.ContainerdUnit}
	if name == "docker" {
		h.path, h.unit = layout.DockerConfig, layout.DockerUnit
	}
	h.compile(name, settings)
	h.facts = plantest.Bare(h.p, h.p.Inventory.Hosts[0]).Facts
	h.facts.Host.State.Resources = map[string]*fact.Record{}
	return h
}

func (h *runtimeHost) compile(name string, settings map[string]any) {
	inv := plantest.Load(h.t, name)
	inv.Hosts[0].Runtime.Settings = settings
	h.p, h.name = plantest.Compile(h.t, inv), inv.Hosts[0].Name
}

func (h *runtimeHost) write(content string) {
	h.clock = h.clock.Add(time.Second)
	h.config = fact.File{
		Exists: true, Type: "file", Mode: 0o644, Owner: "root", Group: "root",
		SHA256: resource.SHA256([]byte(content)), Content: []byte(content), HasContent: true, MTime: h.clock, CTime: h.clock,
	}
}

func (h *runtimeHost) content() string { return string(h.config.Content) }

func (h *runtimeHost) dropIn(name, content string) {
	if err := os.WriteFile(filepath.Join(h.dropIns, name), []byte(content), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

func (h *runtimeHost) restart() {
	h.clock = h.clock.Add(time.Second)
	h.facts.Put(fact.Key{Kind: fact.KindUnit, Name: h.unit}, fact.Unit{
		LoadState: "loaded", ActiveState: "active", SubState: "running", UnitFileState: "enabled", Started: h.clock.String(), StartedTime: h.clock, Age: time.Hour,
	})
}

// configureNvidia changes the files as nvidia-ctk does: it adds a drop-in and the import, and
// writes config.toml in another format.
func (h *runtimeHost) configureNvidia() {
	var config map[string]any
	if err := toml.Unmarshal([]byte(h.content()), &config); err != nil {
		h.t.Fatal(err)
	}
	config["imports"] = []string{confD + "/*.toml"}
	var text bytes.Buffer
	if err := toml.NewEncoder(&text).SetIndentTables(true).Encode(config); err != nil {
		h.t.Fatal(err)
	}
	h.write(text.String())
	h.dropIn("99-nvidia.toml", `version = 3
[plugins]
  [plugins."io.containerd.cri.v1.runtime".containerd]
    default_runtime_name = "nvidia"
    [plugins."io.containerd.cri.v1.runtime".containerd.runtimes.nvidia.options]
      SystemdCgroup = true
    [plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]
      SystemdCgroup = true
`)
}

// diff returns the items of the configuration file and of the unit, and the delta's problems and
// risks that mention conf.d.
func (h *runtimeHost) diff() (file, unit plan.Item, problems, risks string) {
	for _, q := range h.p.Queries(h.name) {
		switch {
		case q.Kind == fact.KindFile && q.Name == h.path:
			found := h.config
			if found.SHA256 == q.WantSHA256 {
				found.Content, found.HasContent = nil, false
			}
			h.facts.Put(q.Key(), found)
		case q.Kind == fact.KindCondition && slices.Contains(q.Args, confD):
			args := slices.Clone(q.Args)
			args[slices.Index(args, confD)] = h.dropIns
			out, _ := exec.CommandContext(h.t.Context(), "sh", append([]string{"-uc", q.Script, "sh"}, args...)...).Output()
			h.facts.Put(q.Key(), strings.FieldsFunc(strings.ReplaceAll(string(out), h.dropIns, confD), func(r rune) bool { return r == '\n' }))
		}
	}
	d := h.p.Diff(plan.Observed{Hosts: map[string]plan.Observation{h.name: {Facts: h.facts}}, Cluster: fact.NewSet(fact.Host{})})
	text := func(all []plan.Problem) (s string) {
		for _, p := range all {
			if strings.Contains(p.Summary, confD) {
				s += p.Summary + ": " + p.Hint + "\n"
			}
		}
		return s
	}
	items := plantest.ItemsOf(d)
	return *items[plan.NewStepID(h.name, resource.File{Path: h.path}.ID())], *items[plan.NewStepID(h.name, layout.UnitID(h.unit))], text(d.Problems), text(d.Risks)
}

func (h *runtimeHost) apply() {
	h.t.Helper()
	file, unit, problems, _ := h.diff()
	if problems != "" {
		h.t.Fatal(problems)
	}
	if file.Change.Changes() {
		h.write(file.Step.Resource.(resource.File).On(h.facts).Content)
	}
	if unit.Change.Changes() {
		h.restart()
	}
	running, _ := h.facts.Unit(h.unit)
	unit.Change.Record.Started = running.Started
	h.facts.Host.State.Resources[string(file.Step.Resource.ID())] = &file.Change.Record
	h.facts.Host.State.Resources[string(unit.Step.Resource.ID())] = &unit.Change.Record
}

// installWithoutImports installs containerd as the versions of kinstall did that had no import.
func (h *runtimeHost) installWithoutImports() {
	h.apply()
	h.write(strings.Replace(h.content(), importsConfD, "", 1))
	h.restart()
	id, records := string(resource.File{Path: h.path}.ID()), h.facts.Host.State.Resources
	records[id].Files[h.path] = h.config.SHA256
	records[string(layout.UnitID(h.unit))].Inputs[id] = h.config.SHA256
}

func (h *runtimeHost) unchanged(when string) (risks string) {
	h.t.Helper()
	file, unit, problems, risks := h.diff()
	if file.Change.Changes() || unit.Change.Changes() || problems != "" {
		h.t.Errorf("%s: file: %s %v; unit: %s %v; problems: %s", when, file.Change.Action, file.Change.Reasons, unit.Change.Action, unit.Change.Reasons, problems)
	}
	return risks
}

func (h *runtimeHost) importsDropIns() bool { return strings.Contains(h.content(), confD+"/*.toml") }

var debugSettings = map[string]any{"debug": map[string]any{"level": "debug"}}

func TestContainerdToleratesNvidiaCTK(t *testing.T) {
	for name, install := range map[string]func(*runtimeHost){"new": (*runtimeHost).apply, "existing": (*runtimeHost).installWithoutImports} {
		t.Run(name, func(t *testing.T) {
			h := newRuntimeHost(t, "single", nil)
			install(h)
			if h.importsDropIns() != (name == "new") {
				t.Errorf("config.toml:\n%s", h.content())
			}
			risks := h.unchanged("after the installation")
			h.configureNvidia()
			risks += h.unchanged("after nvidia-ctk")
			h.restart()
			risks += h.unchanged("after a restart")
			h.configureNvidia()
			risks += h.unchanged("after a second nvidia-ctk")
			if risks != "" {
				t.Errorf("risks: %s", risks)
			}

			h.compile("single", debugSettings)
			if _, unit, _, _ := h.diff(); unit.Change.Action != resource.Restart {
				t.Errorf("a new setting: %s", unit.Change.Action)
			}
			h.apply()
			h.unchanged("after a new setting")
			if !h.importsDropIns() || !strings.Contains(h.content(), "debug") {
				t.Errorf("config.toml:\n%s", h.content())
			}
		})
	}
}

func TestContainerdSettingIsStillDrift(t *testing.T) {
	for name, edit := range map[string][2]string{
		"changed value":  {"SystemdCgroup = true", "SystemdCgroup = false"},
		"new key":        {"version = 3", "version = 3\noom_score = 1"},
		"another import": {"*.toml'", "*.toml', '/opt/more.toml'"},
		"invalid TOML":   {"version = 3", "version = "},
	} {
		t.Run(name, func(t *testing.T) {
			h := newRuntimeHost(t, "single", nil)
			h.apply()
			h.configureNvidia()
			h.write(strings.Replace(h.content(), edit[0], edit[1], 1))
			h.restart()
			file, unit, _, _ := h.diff()
			if diff := cmp.Diff([]resource.Reason{{Cause: resource.Drift, Text: "changed on the host"}}, file.Change.Reasons); diff != "" || unit.Change.Action != resource.Restart {
				t.Errorf("unit: %s; file (-want +got):\n%s", unit.Change.Action, diff)
			}
			h.apply()
			h.unchanged("after the repair")
			if !h.importsDropIns() {
				t.Errorf("config.toml:\n%s", h.content())
			}
		})
	}
}

func TestContainerdKeepsUnusedDropInsUnread(t *testing.T) {
	for name, prepare := range map[string]func(*runtimeHost){
		"existing cluster":          (*runtimeHost).installWithoutImports,
		"used machine":              func(*runtimeHost) {},
		"another program's imports": func(h *runtimeHost) { h.write("version = 2\n" + importsConfD) },
	} {
		for _, dropIn := range []string{"old.toml", ".hidden.toml"} { // containerd's pattern also matches a leading dot
			t.Run(name+"/"+dropIn, func(t *testing.T) {
				h := newRuntimeHost(t, "single", nil)
				prepare(h)
				h.dropIn(dropIn, "version = 2\n")
				for _, settings := range []map[string]any{nil, debugSettings} {
					h.compile("single", settings)
					h.apply()
					if risks := h.unchanged("after an apply"); h.importsDropIns() || !strings.Contains(risks, confD+"/"+dropIn) {
						t.Errorf("risks: %s; config.toml:\n%s", risks, h.content())
					}
				}

				h.compile("single", map[string]any{"debug": debugSettings["debug"], "imports": []any{confD + "/*.toml"}})
				if _, unit, _, _ := h.diff(); unit.Change.Action != resource.Restart {
					t.Errorf("imports in the inventory: %s", unit.Change.Action)
				}
				h.apply()
				if risks := h.unchanged("with imports in the inventory"); !h.importsDropIns() || risks != "" {
					t.Errorf("risks: %s; config.toml:\n%s", risks, h.content())
				}
			})
		}
	}
}

func TestContainerdGetsImportWithNextChange(t *testing.T) {
	h := newRuntimeHost(t, "single", nil)
	h.installWithoutImports()
	h.dropIn("old.toml.disabled", "version = 2\n")
	h.compile("single", debugSettings)
	h.apply()
	if !h.importsDropIns() {
		t.Errorf("config.toml:\n%s", h.content())
	}
}

func TestContainerdImportRemovedOnHost(t *testing.T) {
	h := newRuntimeHost(t, "single", nil)
	h.apply()
	h.write(strings.Replace(h.content(), importsConfD, "", 1))
	if file, _, problems, _ := h.diff(); !file.Change.Changes() || problems != "" {
		t.Errorf("without drop-ins: %s; problems: %s", file.Change.Action, problems)
	}
	h.dropIn("old.toml", "version = 2\n")
	if _, _, problems, _ := h.diff(); !strings.Contains(problems, confD+"/old.toml") {
		t.Errorf("with a drop-in: problems: %s", problems)
	}
	h.compile("single", map[string]any{"imports": []any{}})
	h.apply()
	if risks := h.unchanged("with an empty list of imports"); h.importsDropIns() || risks != "" {
		t.Errorf("risks: %s; config.toml:\n%s", risks, h.content())
	}
}

func TestContainerdDropInOverrides(t *testing.T) {
	const runtime = `plugins."io.containerd.cri.v1.runtime"`
	settings := map[string]any{"plugins": map[string]any{"io.containerd.cri.v1.runtime": map[string]any{"max_container_log_line_size": int64(100)}}}
	for content, want := range map[string]string{
		"[" + runtime + ".containerd.runtimes.runc.options]\n  SystemdCgroup = false":                       runtime + ".containerd.runtimes.runc.options.SystemdCgroup",
		"[plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.runc.options]\nSystemdCgroup=false # old": runtime + ".containerd.runtimes.runc.options.SystemdCgroup",
		"[" + runtime + ".containerd.runtimes.other.options]\nSystemdCgroup = false\n":                      "",
		"[" + runtime + "]\nmax_container_log_line_size = 200\n":                                            runtime + ".max_container_log_line_size",
		"[" + runtime + "]\nmax_container_log_line_size = 100\n":                                            "",
		"root = '/srv/secret'\n[grpc]\naddress = '/run/secret.sock'\n":                                      "grpc.address and root",
		"root = '/var/lib/containerd'\n[metrics]\naddress = 'localhost:1338'\n":                             "",
	} {
		h := newRuntimeHost(t, "single", settings)
		h.apply()
		h.dropIn("50.toml", content)
		risks := h.unchanged(content)
		if (risks == "") != (want == "") || want != "" && !strings.Contains(risks, confD+"/50.toml overrides "+want+" ") || strings.Contains(risks, "secret") {
			t.Errorf("%s\nrisks: %q, want %q", content, risks, want)
		}
	}
}

// Docker has no drop-ins, so the inventory must list NVIDIA's runtime. nvidia-ctk then changes only
// the format of daemon.json.
func TestDockerToleratesNvidiaCTK(t *testing.T) {
	h := newRuntimeHost(t, "docker", map[string]any{"runtimes": map[string]any{"nvidia": map[string]any{"path": "nvidia-container-runtime", "args": []any{}}}})
	h.apply()
	h.write(string(component.Must(json.MarshalIndent(json.RawMessage(h.content()), "", "    "))))
	if file, _, _, _ := h.diff(); file.Change.Changes() {
		t.Errorf("another format: %v", file.Change.Reasons)
	}
	h.write(strings.Replace(h.content(), "nvidia-container-runtime", "other", 1))
	if file, _, _, _ := h.diff(); !file.Change.Changes() {
		t.Error("another path is no drift")
	}
}

func TestContainerdThatImportsByDefault(t *testing.T) {
	for installed, active := range map[string]bool{"": false, "2.3.8": false, "2.3.9": true} {
		h := newRuntimeHost(t, "single", nil)
		h.p.Inventory.Runtime.Version = "2.3.9"
		if h.p = plantest.Compile(t, h.p.Inventory); installed != "" {
			h.installWithoutImports()
			h.facts.Host.State.Resources[string(resource.Artifact{Name: layout.ReleaseContainerd}.ID())] = &fact.Record{Version: installed}
		}
		h.dropIn("old.toml", "version = 3\n")
		h.apply()
		if ignored := strings.Contains(h.unchanged(installed), "containerd ignores"); ignored == active || h.importsDropIns() != active || strings.Contains(h.content(), "imports = []") == active {
			t.Errorf("after %q, the plan calls the drop-in ignored: %t\n%s", installed, ignored, h.content())
		}
	}
}

// If the change of version is interrupted, the state file still names 2.3.9. With a file that lists no
// imports, the next plan would take the drop-ins for active, and import them.
func TestDropInsStayIgnoredAfterLeavingContainerdThatImportsByDefault(t *testing.T) {
	h := newRuntimeHost(t, "single", nil)
	h.dropIn("old.toml", "version = 3\n")
	for _, version := range []string{"2.3.9", "2.4.3"} {
		h.p.Inventory.Runtime.Version = version
		h.p = plantest.Compile(t, h.p.Inventory)
		h.apply()
		h.facts.Host.State.Resources[string(resource.Artifact{Name: layout.ReleaseContainerd}.ID())] = &fact.Record{Version: "2.3.9"}
		if warnings := h.unchanged(version); !strings.Contains(warnings, "containerd ignores") || !strings.Contains(h.content(), "imports = []") {
			t.Errorf("%s: %s\n%s", version, warnings, h.content())
		}
	}
}
