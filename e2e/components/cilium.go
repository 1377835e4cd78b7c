package components

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

const ciliumModule, ciliumVersion = "github.com/cilium/cilium", "v1.20.5"

// The images of Cilium's agent and operator, and the path of its chart in the mirror.
const (
	Cilium         = "quay.io/cilium/cilium:" + ciliumVersion
	CiliumOperator = "quay.io/cilium/operator-generic:" + ciliumVersion
	CiliumChart    = "helm.cilium.io/cilium-" + ciliumVersion + ".tgz"
)

// ciliumFiles maps the files of the agent's image to their origin: a Go package, or a script.
var ciliumFiles = [][2]string{
	{"usr/bin/cilium-agent", "daemon"},
	{"usr/bin/cilium-dbg", "cilium-dbg"},
	{"usr/bin/cilium-health", "cilium-health"},
	{"usr/bin/cilium-health-responder", "cilium-health/responder"},
	{"usr/bin/cilium-mount", "tools/mount"},
	{"usr/bin/cilium-sysctlfix", "tools/sysctlfix"},
	{"opt/cni/bin/cilium-cni", "plugins/cilium-cni"},
	{"init-container.sh", "images/cilium/init-container.sh"},
	{"install-plugin.sh", "plugins/cilium-cni/install-plugin.sh"},
	{"cni-uninstall.sh", "plugins/cilium-cni/cni-uninstall.sh"},
}

// ciliumPackages are the programs that the agent and the chart call. The agent compiles its BPF
// programs when it starts.
var ciliumPackages = []string{"clang-19", "bash", "dash", "coreutils", "grep", "sed", "findutils", "mount", "util-linux", "iproute2", "iptables", "ipset", "kmod", "bpftool"}

// sharedSysctls matches the lines in which the agent sets parameters of the whole kernel. Lab
// machines share the kernel with your computer, and only a reboot resets unprivileged_bpf_disabled.
var sharedSysctls = regexp.MustCompile(`(?m)^.*"(bpf_jit_enable|unprivileged_bpf_disabled|timer_migration)".*\n`)

// BuildCilium adds Cilium's images and chart to the mirror. The agent has no Envoy, and does not set
// the sharedSysctls.
func (b *Builder) BuildCilium(ctx context.Context) (Mirror, error) {
	return b.fill(ctx, []piece{{
		name: "cilium", version: ciliumVersion, recipe: []any{ciliumFiles, ciliumPackages, sharedSysctls.String()},
		files: []File{imageFile(Cilium), imageFile(CiliumOperator), {Path: CiliumChart, Checksum: CiliumChart + ".sha256", bare: true}},
		build: buildCilium,
	}})
}

func buildCilium(ctx context.Context, w *workshop) error {
	source, err := ciliumSource(ctx, w)
	if err != nil {
		return err
	}
	root, err := (&debian{}).unpackWithDependencies(ctx, w, ciliumPackages)
	if err != nil {
		return err
	}
	agent := image{tag: Cilium, config: v1.Config{Env: []string{imagePath}}}
	if agent.layer, err = programFiles(root); err != nil {
		return err
	}
	bin := filepath.Join(w.dir, "bin")
	build := []string{"go", "build", "-trimpath", "-gcflags=all=-dwarf=false -l", "-tags", "osusergo,ipam_provider_operator", "-o", bin + "/",
		"-ldflags", fmt.Sprintf("-s -w -X '%s/pkg/version.ciliumVersion=%s 0000000 1970-01-01T00:00:00Z'", ciliumModule, ciliumVersion[1:]), "./operator"}
	for _, f := range ciliumFiles {
		from := filepath.Join(source, f[1])
		if !strings.HasSuffix(from, ".sh") {
			from, build = filepath.Join(bin, programName(f[1])), append(build, "./"+f[1])
		}
		agent.layer = append(agent.layer, entry{name: f[0], mode: 0o755, from: from})
	}
	if _, err := w.run(ctx, command{dir: source, env: goModule{}.env(), argv: build}); err != nil {
		return err
	}
	programs, err := treeEntries(filepath.Join(source, "bpf"), "var/lib/cilium/bpf")
	if err != nil {
		return err
	}
	agent.layer = slices.Concat(agent.layer, programs, iptablesLinks(), []entry{
		{name: "usr/local/bin/clang", link: "/usr/bin/clang-19"}, {name: "run/", mode: 0o755}, {name: "var/run", link: "/run"}, {name: "tmp/", mode: 0o1777},
	})
	if err := agent.write(w.file(imageFile(Cilium).Path)); err != nil {
		return err
	}
	operator := binaryImage(CiliumOperator, "/usr/local/bin/", "cilium-operator-generic", filepath.Join(bin, "operator"))
	if err := operator.write(w.file(imageFile(CiliumOperator).Path)); err != nil {
		return err
	}
	chart, err := treeEntries(filepath.Join(source, "install/kubernetes/cilium"), "cilium")
	if err != nil {
		return err
	}
	return writeTarGz(w.file(CiliumChart), chart)
}

// ciliumSource returns a copy of Cilium's source without the sharedSysctls.
func ciliumSource(ctx context.Context, w *workshop) (string, error) {
	var module struct{ Dir string }
	if err := w.runJSON(ctx, command{dir: w.dir, env: moduleEnv(), argv: []string{"go", "mod", "download", "-json", ciliumModule + "@" + ciliumVersion}}, &module); err != nil {
		return "", err
	}
	source := filepath.Join(w.dir, "cilium")
	if err := os.CopyFS(source, os.DirFS(module.Dir)); err != nil {
		return "", err
	}
	file := filepath.Join(source, "pkg/datapath/loader/base.go")
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	if found := len(sharedSysctls.FindAll(text, -1)); found != 3 {
		return "", fmt.Errorf("%s sets %d of the 3 known kernel parameters; find out where the agent sets them now", file, found)
	}
	return source, os.WriteFile(file, sharedSysctls.ReplaceAll(text, nil), 0o644)
}

// treeEntries returns the files of a directory as archive entries below prefix.
func treeEntries(dir, prefix string) ([]entry, error) {
	var files []entry
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, entry{name: prefix + "/" + path, mode: 0o644, from: filepath.Join(dir, path)})
		}
		return err
	})
	return files, err
}
