package components

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// kubernetesPiece builds the node binaries and the control-plane images, in the layout of
// dl.k8s.io.
func kubernetesPiece(v Versions) piece {
	return kubernetesPrograms(v, native,
		[]string{"kubeadm", "kubectl", "kubelet", "kube-proxy"},
		[]string{"kube-apiserver", "kube-controller-manager", "kube-scheduler"})
}

// kubernetesPrograms builds some Kubernetes components as binaries, and others as images.
func kubernetesPrograms(v Versions, t target, binaries, images []string) piece {
	version := "v" + v.Kubernetes
	module := goModule{
		Target:  t,
		Require: []moduleVersion{{kubernetesModule, version}},
		X:       kubernetesVersionVariables(v.Kubernetes),
	}
	for _, p := range append(append([]string{}, binaries...), images...) {
		module.Programs = append(module.Programs, "k8s.io/kubernetes/cmd/"+p)
	}

	var files []File
	folder := "dl.k8s.io/release/" + version + "/bin/" + goos + "/" + t.arch() + "/"
	add := func(name string) {
		files = append(files, File{Path: folder + name, Checksum: folder + name + ".sha256", bare: true})
	}
	for _, b := range binaries {
		add(b)
	}
	for _, i := range images {
		add(i + ".tar")
	}
	// In the official archives, the repository name includes the architecture.
	imageOf := func(program, bin string) image {
		img := binaryImage("registry.k8s.io/"+program+"-"+t.arch()+":"+version,
			"/usr/local/bin/", program, filepath.Join(bin, program))
		img.target = t
		return img
	}

	return piece{
		name: t.qualify("kubernetes"), version: v.Kubernetes, files: files, recipe: module,
		build: func(ctx context.Context, w *workshop) error {
			bin, err := buildStaged(ctx, w, module, v)
			if err != nil {
				return err
			}
			for _, b := range binaries {
				if err := os.Rename(filepath.Join(bin, b), w.file(folder+b)); err != nil {
					return err
				}
			}
			for _, i := range images {
				if err := imageOf(i, bin).write(w.file(folder + i + ".tar")); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// stagedVersion is the version under which the staging modules of a Kubernetes
// release are published: v0.36.3 for 1.36.3.
func stagedVersion(kubernetes string) string {
	_, rest, _ := strings.Cut(kubernetes, ".")
	return "v0." + rest
}

// kubernetesVersionVariables returns the variables that Kubernetes' hack/lib/version.sh sets for a
// build from a source archive. Without them, the components report v0.0.0 and refuse to work
// together.
func kubernetesVersionVariables(version string) map[string]string {
	major, rest, _ := strings.Cut(version, ".")
	minor, _, _ := strings.Cut(rest, ".")
	x := map[string]string{}
	for _, pkg := range []string{"k8s.io/component-base/version", "k8s.io/client-go/pkg/version"} {
		for name, value := range map[string]string{
			"gitVersion":   "v" + version,
			"gitMajor":     major,
			"gitMinor":     minor,
			"gitTreeState": "archive",
		} {
			x[fmt.Sprintf("%s.%s", pkg, name)] = value
		}
	}
	return x
}

const kubernetesModule = "k8s.io/kubernetes"

// buildStaged builds programs of the Kubernetes module.
func buildStaged(ctx context.Context, w *workshop, m goModule, v Versions) (bin string, err error) {
	if m.Replace, err = stagedModules(ctx, w, m.Require[0], stagedVersion(v.Kubernetes)); err != nil {
		return "", err
	}
	m.Shared = stagedVersion(v.Kubernetes) == sharedKubernetes
	return m.build(ctx, w)
}
