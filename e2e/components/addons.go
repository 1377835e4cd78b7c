package components

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// The images of the add-ons in inventories/addons.
const (
	MetricsServer = "registry.k8s.io/metrics-server/metrics-server:v0.8.1"
	LocalPath     = "docker.io/rancher/local-path-provisioner:v0.0.37"
	Traefik       = "docker.io/library/traefik:v3.7.13"
)

// traefikVersion is the version to download from conda-forge. conda-forge lacks the Traefik patch
// release that the example add-on uses, so an older binary is packaged under the add-on's image tag.
const traefikVersion = "3.7.1"

const helmVersion = "4.3.3"

// Helm is the path of the helm binary, relative to the mirror's directory.
const Helm = "helm/v" + helmVersion + "/helm"

func addonPieces() []piece {
	return []piece{
		addonPiece(MetricsServer, "/", "sigs.k8s.io/metrics-server", "/cmd/metrics-server"),
		addonPiece(LocalPath, "/usr/local/bin/", "github.com/rancher/local-path-provisioner", ""),
		condaPiece("traefik", traefikVersion, imageFile(Traefik), func(bin, to string) error {
			// Traefik uses no shared libraries. It still needs the dynamic loader, because it is a
			// position-independent executable.
			const loader = "/lib64/ld-linux-x86-64.so.2"
			img := binaryImage(Traefik, "/usr/local/bin/", "traefik", filepath.Join(bin, "traefik"))
			img.layer = append(img.layer, entry{name: "lib64/", mode: 0o755}, entry{name: loader[1:], mode: 0o755, from: loader})
			return img.write(to)
		}),
		helmPiece(),
	}
}

// helmPiece builds helm from its Go module, so that the tests that use only helm need no micromamba.
func helmPiece() piece {
	const module = "helm.sh/helm/v4"
	build := goModule{
		Require:  []moduleVersion{{module, "v" + helmVersion}},
		Programs: []string{module + "/cmd/helm"},
		Shared:   true,
		X:        map[string]string{module + "/internal/version.version": "v" + helmVersion},
	}
	return piece{
		name: "helm", version: helmVersion, recipe: build,
		files: []File{{Path: Helm, Checksum: Helm + ".sha256", bare: true}},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := build.build(ctx, w)
			if err != nil {
				return err
			}
			return os.Rename(filepath.Join(bin, "helm"), w.file(Helm))
		},
	}
}

// addonPiece returns the build definition for an image that contains one Go program. The program is
// built from the module version that the image tag names.
func addonPiece(tag, dir, module, below string) piece {
	_, version, _ := strings.Cut(tag, ":")
	build := goModule{Require: []moduleVersion{{module, version}}, Programs: []string{module + below}}
	name := programName(module + below)
	return piece{
		name: name, version: version, recipe: build,
		files: []File{imageFile(tag)},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := build.build(ctx, w)
			if err != nil {
				return err
			}
			return binaryImage(tag, dir, name, filepath.Join(bin, name)).write(w.file(imageFile(tag).Path))
		},
	}
}

// condaPiece returns the build definition for a mirror file that is made from a conda-forge
// package. The build requires micromamba.
func condaPiece(name, version string, file File, write func(bin, to string) error) piece {
	return piece{
		name: name, version: version, recipe: []string{"conda-forge", file.Path}, files: []File{file},
		build: func(ctx context.Context, w *workshop) error {
			prefix := filepath.Join(w.dir, "conda")
			if _, err := w.run(ctx, command{argv: []string{"micromamba", "create", "--yes", "--prefix", prefix, "--channel", "conda-forge", name + "=" + version}}); err != nil {
				return err
			}
			return write(filepath.Join(prefix, "bin"), w.file(file.Path))
		},
	}
}
