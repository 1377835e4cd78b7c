package components

import (
	"context"
	"path/filepath"
)

// containerdPiece returns the build definition for containerd's release archive, as published on
// GitHub.
func containerdPiece(v Versions, t target) piece {
	const path = "github.com/containerd/containerd/v2"
	version := "v" + v.Containerd
	archive := "github.com/containerd/containerd/releases/download/" + version +
		"/containerd-" + v.Containerd + "-" + goos + "-" + t.arch() + ".tar.gz"
	programs := []string{"containerd", "containerd-shim-runc-v2", "ctr"}
	module := goModule{
		Target:  t,
		Shared:  true,
		Require: []moduleVersion{{path, version}},
		X:       map[string]string{path + "/version.Version": version},
	}
	for _, p := range programs {
		module.Programs = append(module.Programs, path+"/cmd/"+p)
	}
	return piece{
		name: t.qualify("containerd"), version: v.Containerd, recipe: module,
		files: []File{{Path: archive, Checksum: archive + ".sha256sum"}},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := module.build(ctx, w)
			if err != nil {
				return err
			}
			entries := []entry{{name: "bin/", mode: 0o755}}
			for _, p := range programs {
				entries = append(entries, entry{name: "bin/" + p, mode: 0o755, from: filepath.Join(bin, p)})
			}
			return writeTarGz(w.file(archive), entries)
		},
	}
}
