package components

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// goModule builds Go programs in a temporary module that depends on the programs' modules. The
// struct contains only data, so it also serves as the recipe from which a cache key is computed.
//
// Require lists only the programs' own modules. They determine the versions of their dependencies,
// except for sharedModules. `go build -mod=mod` adds the dependencies to
// go.mod and go.sum. `go mod tidy` is not run, because it would also fetch all test dependencies.
type goModule struct {
	Require  []moduleVersion
	Replace  []replacement
	Main     string            // source of main.go, for a lab-specific program
	Programs []string          // import paths of the programs to build, in addition to Main
	Tests    string            `json:",omitempty"` // import path of a package to build as a test binary
	Names    map[string]string // maps an import path to a binary name that replaces the default name
	X        map[string]string // string variables set by the linker
	CGO      bool              // whether to enable cgo; the binary is still linked statically
	Tags     string            `json:",omitempty"`
	Target   target            `json:",omitempty"`
	// Shared selects sharedModules. They are not in the cache key, because an update of kinstall's
	// dependencies does not justify minutes of rebuilding.
	Shared bool `json:"-"`
}

type moduleVersion struct {
	Path    string
	Version string
}

// replacement is a replace directive.
type replacement struct {
	Old string
	New moduleVersion
}

// ownModule is the path of the temporary module. It is also the import path of the program in
// goModule.Main. The module is never published.
const ownModule = "kinstall.example/program"

// goLanguage is the Go language version of goModule.Main. The go command raises it if a dependency
// needs a newer version.
const goLanguage = "1.26.0"

// gcflags makes the compiler skip the debug information, which the linker would strip anyway. A cross
// build also skips inlining: no benchmark runs its programs, so a short build matters more.
func (m goModule) gcflags() string {
	const noDebugInfo = "-gcflags=all=-dwarf=false"
	if m.Target != native {
		return noDebugInfo + " -l"
	}
	return noDebugInfo
}

func (m goModule) goMod() string {
	var b strings.Builder
	fmt.Fprintf(&b, "module %s\n\ngo %s\n", ownModule, goLanguage)
	for _, r := range m.Require {
		fmt.Fprintf(&b, "\nrequire %s %s\n", r.Path, r.Version)
	}
	if m.Shared {
		writeSharedModules(&b)
	}
	for _, r := range m.Replace {
		fmt.Fprintf(&b, "\nreplace %s => %s %s\n", r.Old, r.New.Path, r.New.Version)
	}
	return b.String()
}

// The build method compiles the programs and returns the folder that holds them.
func (m goModule) build(ctx context.Context, w *workshop) (string, error) {
	dir, err := w.mkdir("module")
	if err != nil {
		return "", err
	}
	bin, err := w.mkdir("bin")
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), []byte(m.goMod()), 0o644); err != nil {
		return "", err
	}
	programs := m.Programs
	if m.Main != "" {
		if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(m.Main), 0o644); err != nil {
			return "", err
		}
		programs = append(slices.Clone(programs), ownModule)
	}
	argv := []string{"go", "build", "-trimpath", "-tags=" + m.Tags, m.gcflags(), "-ldflags", m.ldflags(), "-o", bin + "/"}
	if _, err := w.run(ctx, command{dir: dir, env: m.env(), argv: append(argv, programs...)}); err != nil {
		return "", err
	}
	if m.Tests != "" {
		argv := []string{"go", "test", "-c", "-vet=off", m.gcflags(), "-trimpath", "-ldflags", m.ldflags(), "-o", bin + "/", m.Tests}
		if _, err := w.run(ctx, command{dir: dir, env: m.env(), argv: argv}); err != nil {
			return "", err
		}
	}
	for _, p := range programs {
		if name, ok := m.Names[p]; ok {
			if err := os.Rename(filepath.Join(bin, programName(p)), filepath.Join(bin, name)); err != nil {
				return "", err
			}
		}
	}
	return bin, nil
}

// env returns an environment that isolates the build from the caller's module, workspace and flags.
// It keeps the user's proxy and checksum database settings.
func (m goModule) env() []string {
	cgo := "0"
	if m.CGO {
		cgo = "1"
	}
	// With a higher GOGC, the compiler spends less time on garbage collection.
	return append(moduleEnv(), "GOGC=400", "CGO_ENABLED="+cgo, "GOOS="+goos, "GOARCH="+m.Target.arch())
}

func moduleEnv() []string {
	return []string{"GOWORK=off", "GOFLAGS=-mod=mod -buildvcs=false"}
}

func (m goModule) ldflags() string {
	flags := []string{"-s", "-w"}
	for _, name := range slices.Sorted(maps.Keys(m.X)) {
		flags = append(flags, "-X", name+"="+m.X[name])
	}
	if m.CGO {
		flags = append(flags, "-extldflags", "-static")
	}
	return strings.Join(flags, " ")
}

// programName returns the file name that `go build -o DIR/` gives a program. This is the last
// element of the import path that is not a major version.
func programName(importPath string) string {
	base := path.Base(importPath)
	if majorVersion.MatchString(base) {
		return path.Base(path.Dir(importPath))
	}
	return base
}

var majorVersion = regexp.MustCompile(`^v[0-9]+$`)

// stagedModules returns the replace directives that are needed to build a Kubernetes module outside
// its repository. The module's go.mod replaces some dependencies with directories in ./staging,
// which a downloaded module does not have. The returned directives select the published versions of
// these dependencies instead. They also pin the module's own versions of gRPC and etcd, because
// failover depends on them.
func stagedModules(ctx context.Context, w *workshop, module moduleVersion, published string) ([]replacement, error) {
	dir, err := w.mkdir("download")
	if err != nil {
		return nil, err
	}
	var download struct{ GoMod string }
	err = w.runJSON(ctx, command{dir: dir, env: moduleEnv(),
		argv: []string{"go", "mod", "download", "-json", module.Path + "@" + module.Version}}, &download)
	if err != nil {
		return nil, err
	}
	var goMod struct {
		Require []moduleVersion
		Replace []struct {
			Old struct{ Path string }
			New struct{ Path string }
		}
	}
	err = w.runJSON(ctx, command{dir: dir, env: moduleEnv(),
		argv: []string{"go", "mod", "edit", "-json", download.GoMod}}, &goMod)
	if err != nil {
		return nil, err
	}
	var staged []replacement
	for _, r := range goMod.Replace {
		if strings.HasPrefix(r.New.Path, "./staging/") {
			staged = append(staged, replacement{Old: r.Old.Path, New: moduleVersion{r.Old.Path, published}})
		}
	}
	if len(staged) == 0 {
		return nil, fmt.Errorf("go.mod of %s %s replaces no staged module: its layout has changed", module.Path, module.Version)
	}
	for _, r := range goMod.Require {
		if r.Path == "google.golang.org/grpc" || strings.HasPrefix(r.Path, "go.etcd.io/") {
			staged = append(staged, replacement{Old: r.Path, New: r})
		}
	}
	return staged, nil
}

// runJSON runs a command that prints one JSON object.
func (w *workshop) runJSON(ctx context.Context, c command, into any) error {
	out, err := w.run(ctx, c)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(out, into); err != nil {
		return fmt.Errorf("%s: read its output: %w", strings.Join(c.argv[:min(3, len(c.argv))], " "), err)
	}
	return nil
}
