package components

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/kinstall/kinstall/e2e/images"
)

// imageFile returns the mirror file for an image that has no official archive download. Its path is
// REGISTRY/REPOSITORY/TAG.tar.
func imageFile(tag string) File {
	path := strings.Replace(tag, ":", "/", 1) + ".tar"
	return File{Path: path, Checksum: path + ".sha256", bare: true}
}

// pausePiece returns the build definition for the pod sandbox image.
func pausePiece(v Versions, t target) piece {
	tag := "registry.k8s.io/pause:" + v.Pause
	module := goModule{Main: images.Pause(), Target: t}
	return piece{
		name: t.qualify("pause"), version: v.Pause, recipe: module,
		files: []File{t.imageFile(tag)},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := module.build(ctx, w)
			if err != nil {
				return err
			}
			img := binaryImage(tag, "/", "pause", filepath.Join(bin, programName(ownModule)))
			img.config.User = "65535:65535"
			return t.writeImage(w, img)
		},
	}
}

// coreDNSPiece builds a CoreDNS image with the plugins that a cluster needs.
func coreDNSPiece(v Versions, t target) piece {
	tag := "registry.k8s.io/coredns/coredns:v" + v.CoreDNS
	module := goModule{
		Require: []moduleVersion{{"github.com/coredns/coredns", "v" + v.CoreDNS}},
		Main:    images.CoreDNS(),
		Target:  t,
		Shared:  true,
	}
	return piece{
		name: t.qualify("coredns"), version: v.CoreDNS, recipe: module,
		files: []File{t.imageFile(tag)},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := module.build(ctx, w)
			if err != nil {
				return err
			}
			img := binaryImage(tag, "/", "coredns", filepath.Join(bin, programName(ownModule)))
			img.config.ExposedPorts = map[string]struct{}{"53/tcp": {}, "53/udp": {}}
			return t.writeImage(w, img)
		},
	}
}

// Toolbox is the image for test workloads. It contains:
//   - Debian's static BusyBox with its applets (sh, ping, nc, httpd, sha256sum, dd, sleep and more)
//   - fetch, an HTTP client
//   - stream, a program that measures the network between two pods
const Toolbox = "kinstall.example/toolbox:1"

// toolboxPiece returns the build definition for the Toolbox image.
func toolboxPiece(t target, packages *debian) piece {
	programs := map[string]goModule{"fetch": {Main: images.Fetch(), Target: t}, "stream": {Main: images.Stream(), Target: t}}
	return piece{
		name: t.qualify("toolbox"), version: "1", recipe: programs,
		files: []File{t.imageFile(Toolbox)},
		build: func(ctx context.Context, w *workshop) error {
			dir, _, err := packages.unpackFor(ctx, w, t, "busybox-static")
			if err != nil {
				return err
			}
			busybox := filepath.Join(dir, "bin", "busybox")
			applets, err := w.run(ctx, command{dir: dir, argv: t.argv(busybox, "--list")})
			if err != nil {
				return fmt.Errorf("list busybox's applets: %w", err)
			}
			built := map[string]string{}
			for name, module := range programs {
				bin, err := module.build(ctx, w)
				if err != nil {
					return err
				}
				built[name] = filepath.Join(bin, name) // rename the binary, or the next build overwrites it
				if err := os.Rename(filepath.Join(bin, programName(ownModule)), built[name]); err != nil {
					return err
				}
			}
			return t.writeImage(w, toolboxImage(busybox, built, strings.Fields(string(applets))))
		},
	}
}

// toolboxImage returns an image with the programs, busybox and a link for each applet.
func toolboxImage(busybox string, programs map[string]string, applets []string) image {
	layer := []entry{
		{name: "bin/", mode: 0o755},
		{name: "bin/busybox", mode: 0o755, from: busybox},
	}
	for _, name := range slices.Sorted(maps.Keys(programs)) {
		layer = append(layer, entry{name: "bin/" + name, mode: 0o755, from: programs[name]})
	}
	for _, a := range applets {
		if a != "busybox" {
			layer = append(layer, entry{name: "bin/" + a, link: "busybox"})
		}
	}
	layer = append(layer,
		entry{name: "etc/", mode: 0o755},
		entry{name: "etc/group", mode: 0o644, data: "root:x:0:\n"},
		entry{name: "etc/passwd", mode: 0o644, data: "root:x:0:0:root:/root:/bin/sh\n"},
		entry{name: "root/", mode: 0o700},
		entry{name: "tmp/", mode: 0o1777},
	)
	return image{
		tag: Toolbox,
		config: v1.Config{
			Cmd:        []string{"/bin/sh"},
			Env:        []string{"PATH=/bin"},
			WorkingDir: "/",
		},
		layer: layer,
	}
}
