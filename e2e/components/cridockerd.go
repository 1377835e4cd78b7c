package components

import (
	"context"
	"path/filepath"
)

// CRIDockerd is the version of cri-dockerd that BuildCRIDockerd builds.
const CRIDockerd = "0.4.4"

// BuildCRIDockerd adds cri-dockerd to the mirror. The returned Mirror lists only this file.
func (b *Builder) BuildCRIDockerd(ctx context.Context) (Mirror, error) {
	return b.fill(ctx, []piece{criDockerdPiece()})
}

// criDockerdPiece returns the build definition for cri-dockerd's release archive, as published on
// GitHub. The mirror has a checksum file for the archive, although the official release has none.
func criDockerdPiece() piece {
	const path = "github.com/Mirantis/cri-dockerd"
	archive := path + "/releases/download/v" + CRIDockerd + "/cri-dockerd-" + CRIDockerd + "." + goarch + ".tgz"
	module := goModule{X: map[string]string{path + "/cmd/version.Version": CRIDockerd}}
	return piece{
		name: "cri-dockerd", version: CRIDockerd, recipe: module.X,
		files: []File{{Path: archive, Checksum: archive + ".sha256"}},
		build: func(ctx context.Context, w *workshop) error {
			var source struct{ Dir string }
			download := []string{"go", "mod", "download", "-json", path + "@v" + CRIDockerd}
			if err := w.runJSON(ctx, command{dir: w.dir, env: moduleEnv(), argv: download}, &source); err != nil {
				return err
			}
			// Build it as the main module, because it depends on the replace directives in its go.mod.
			program := filepath.Join(w.dir, "cri-dockerd")
			build := []string{"go", "build", "-mod=readonly", "-trimpath", module.gcflags(), "-ldflags", module.ldflags(), "-o", program}
			if _, err := w.run(ctx, command{dir: source.Dir, env: module.env(), argv: build}); err != nil {
				return err
			}
			return writeTarGz(w.file(archive), []entry{
				{name: "cri-dockerd/", mode: 0o755},
				{name: "cri-dockerd/cri-dockerd", mode: 0o755, from: program},
			})
		},
	}
}
