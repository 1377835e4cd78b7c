package components

import (
	"context"
	"os"
	"path/filepath"
)

// Agnhost is the pod image that the Kubernetes e2e tests of the default version use.
const Agnhost = "registry.k8s.io/e2e-test-images/agnhost:2.66.1"

// ConformanceTests returns the path of the e2e test binary in a mirror.
func ConformanceTests(v Versions) string {
	return "dl.k8s.io/release/v" + v.Kubernetes + "/bin/" + goos + "/" + goarch + "/e2e.test"
}

func conformancePiece(v Versions) piece {
	const module = "k8s.io/kubernetes"
	tests := ConformanceTests(v)
	build := goModule{
		Require:  []moduleVersion{{module, "v" + v.Kubernetes}},
		Programs: []string{module + "/test/images/agnhost"},
		Tests:    module + "/test/e2e",
		X:        kubernetesVersionVariables(v.Kubernetes),
	}
	return piece{
		name: "conformance", version: v.Kubernetes, recipe: build,
		files: []File{{Path: tests, Checksum: tests + ".sha256", bare: true}, imageFile(Agnhost)},
		build: func(ctx context.Context, w *workshop) error {
			staged, err := stagedModules(ctx, w, build.Require[0], stagedVersion(v.Kubernetes))
			if err != nil {
				return err
			}
			build := build
			build.Replace = staged
			bin, err := build.build(ctx, w)
			if err != nil {
				return err
			}
			if err := os.Rename(filepath.Join(bin, "e2e.test"), w.file(tests)); err != nil {
				return err
			}
			return binaryImage(Agnhost, "/", "agnhost", filepath.Join(bin, "agnhost")).write(w.file(imageFile(Agnhost).Path))
		},
	}
}
