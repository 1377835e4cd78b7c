package components

import (
	"encoding/json"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	flagsOf     = flag.String("kubernetes", Default().Kubernetes, "the Kubernetes version of which TestFlags writes lists")
	etcdFlagsOf = flag.String("etcd", Default().Etcd, "the etcd version of which TestFlags writes a list")
)

// TestFlags writes the lists of flags and feature gates that plan/inventory validates against, one
// for each component and minor version:
//
//	make minor KUBERNETES=1.38.0 ETCD=3.7.5
//
// It queries the real binaries, and builds them if necessary.
func TestFlags(t *testing.T) {
	if !*update {
		t.Skip("-update writes the lists")
	}
	v := Default()
	v.Kubernetes, v.Etcd = *flagsOf, *etcdFlagsOf
	builder := Builder{Versions: v, Log: t.Logf}
	mirror, err := builder.fill(t.Context(), []piece{kubernetesPiece(v), etcdPiece(v)})
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	for _, f := range mirror.Files {
		// Extract the binaries. An image file is a tar archive with a nested archive for its layer,
		// so it is unpacked twice.
		script := `case $1 in
			*.tar) tar -xO --wildcards '*.tar.gz' -f "$1" | tar -xz --strip-components=3 usr/local/bin ;;
			*.tar.gz) tar -xz --strip-components=1 -f "$1" ;;
			*) cp "$1" . ;;
		esac`
		unpack := exec.CommandContext(t.Context(), "sh", "-ec", script, "sh", filepath.Join(mirror.Dir, f.Path))
		unpack.Dir = bin
		if out, err := unpack.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", f.Path, err, out)
		}
	}
	help := func(program string, arguments ...string) string {
		// Ignore the exit code, because the output alone shows whether a flag is unknown.
		said, _ := exec.CommandContext(t.Context(), filepath.Join(bin, program), append(arguments, "--help")...).CombinedOutput()
		return string(said)
	}
	write := func(list, version string, names []string) {
		slices.Sort(names)
		names = slices.Compact(names)
		if len(names) < 50 {
			t.Fatalf("%s %s: only %s", list, version, names)
		}
		file := list + "-" + strings.Join(strings.Split(version, ".")[:2], ".") + ".txt"
		if err := os.WriteFile(filepath.Join("../../plan/inventory/internal/upstream/flags", file), []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	inHelp := regexp.MustCompile(`(?m)^ *(?:-., |etcd )?--([a-z0-9-]+)`)
	write("etcd", v.Etcd, all(inHelp, help("etcd")))
	// The help omits older feature gates, and some deprecated flags that still work. Find both in
	// the source code.
	source := kubernetesSource(t, v.Kubernetes)
	hidden := all(regexp.MustCompile(`Mark(?:Deprecated|Hidden)\("([a-z0-9-]+)"`), source)
	gates := append(all(regexp.MustCompile(`\bFeature += "([A-Z][A-Za-z0-9]+)"`), source), "AllAlpha", "AllBeta")
	for _, program := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"} {
		said := help(program)
		flags := all(inHelp, said)
		for _, name := range hidden {
			if !slices.Contains(flags, name) && !strings.Contains(help(program, "--"+name+"=1"), "unknown flag: --"+name) {
				flags = append(flags, name)
			}
		}
		write(program, v.Kubernetes, flags)
		gates = append(gates, all(regexp.MustCompile(`\b([A-Za-z0-9]+)=true\|false`), said)...)
	}
	write("feature-gates", v.Kubernetes, gates)
}

// The function all returns the first submatch of every match.
func all(expression *regexp.Regexp, text string) []string {
	var found []string
	for _, match := range expression.FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// kubernetesSource returns the concatenated source of the Kubernetes components.
func kubernetesSource(t *testing.T, version string) string {
	t.Helper()
	var text strings.Builder
	modules := []string{"k8s.io/kubernetes@v" + version}
	for _, staged := range []string{"apiextensions-apiserver", "apiserver", "client-go", "cloud-provider", "component-base", "controller-manager"} {
		modules = append(modules, "k8s.io/"+staged+"@"+stagedVersion(version))
	}
	for _, module := range modules {
		download := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", module)
		download.Dir = t.TempDir()
		out, err := download.Output()
		if err != nil {
			t.Fatalf("%s: %v: %s", module, err, out)
		}
		var found struct{ Dir string }
		if err := json.Unmarshal(out, &found); err != nil {
			t.Fatal(err)
		}
		err = filepath.WalkDir(found.Dir, func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && (d.Name() == "vendor" || d.Name() == "test"):
				return fs.SkipDir
			case d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			content, err := os.ReadFile(path)
			text.Write(content)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return text.String()
}
