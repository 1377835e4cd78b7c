package components

import (
	"context"
	"os"
	"path"
	"path/filepath"
)

// ConformanceTests returns the path of the e2e test binary in a mirror. The ginkgo program, which
// runs these tests in parallel, is in the same directory.
func ConformanceTests(v Versions) string {
	return "dl.k8s.io/release/v" + v.Kubernetes + "/bin/" + goos + "/" + goarch + "/e2e.test"
}

func conformancePiece(v Versions) piece {
	build := goModule{
		Require:  []moduleVersion{{kubernetesModule, "v" + v.Kubernetes}},
		Programs: []string{"github.com/onsi/ginkgo/v2/ginkgo"},
		Tests:    kubernetesModule + "/test/e2e",
		X:        kubernetesVersionVariables(v.Kubernetes),
	}
	var files []File
	for _, name := range []string{"e2e.test", "ginkgo"} {
		file := path.Join(path.Dir(ConformanceTests(v)), name)
		files = append(files, File{Path: file, Checksum: file + ".sha256", bare: true})
	}
	return piece{
		name: "conformance", version: v.Kubernetes, recipe: build, files: files,
		build: func(ctx context.Context, w *workshop) error {
			bin, err := buildStaged(ctx, w, build, v)
			if err != nil {
				return err
			}
			for _, f := range files {
				if err := os.Rename(filepath.Join(bin, path.Base(f.Path)), w.file(f.Path)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}
