package components

import (
	"context"
	"os"
	"path/filepath"
)

const nvidiaToolkitVersion = "1.20.2"

// NvidiaCTK is the path of the nvidia-ctk binary, relative to the mirror's directory.
const NvidiaCTK = "nvidia-container-toolkit/v" + nvidiaToolkitVersion + "/nvidia-ctk"

// BuildNvidiaCTK adds only the nvidia-ctk command to the mirror. The build requires gcc.
func (b *Builder) BuildNvidiaCTK(ctx context.Context) (Mirror, error) {
	return b.fill(ctx, []piece{nvidiaCTKPiece()})
}

// nvidiaCTKPiece returns the build definition for nvidia-ctk. The command needs NVIDIA's libraries
// only to query a GPU, not to configure a container runtime.
func nvidiaCTKPiece() piece {
	const path = "github.com/NVIDIA/nvidia-container-toolkit"
	module := goModule{
		Require:  []moduleVersion{{path, "v" + nvidiaToolkitVersion}},
		Programs: []string{path + "/cmd/nvidia-ctk"},
		CGO:      true,
	}
	return piece{
		name: "nvidia-ctk", version: nvidiaToolkitVersion, recipe: module,
		files: []File{{Path: NvidiaCTK, Checksum: NvidiaCTK + ".sha256", bare: true}},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := module.build(ctx, w)
			if err != nil {
				return err
			}
			return os.Rename(filepath.Join(bin, "nvidia-ctk"), w.file(NvidiaCTK))
		},
	}
}
