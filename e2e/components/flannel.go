package components

import (
	"context"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// flannelPiece builds the flanneld binary of flannel's GitHub release, and an image for it. The
// binary is static, and uses cgo for the udp backend. Unlike the official image, this image has no
// iptables. flannel does not call iptables when its packet filter management is disabled.
func flannelPiece(v Versions) piece {
	const module = "github.com/flannel-io/flannel"
	const sdk = "github.com/tencentcloud/tencentcloud-sdk-go/tencentcloud/"
	version := "v" + v.Flannel
	program := module + "/releases/download/" + version + "/flanneld-" + goarch
	tag := "ghcr.io/flannel-io/flannel:" + version
	build := goModule{
		Require:  []moduleVersion{{module, version}},
		Programs: []string{module},
		X:        map[string]string{module + "/pkg/version.Version": version},
		CGO:      true,
		// Use older versions of this SDK, because the versions that flannel requires are not
		// available from every module proxy. Only a backend that kinstall does not use needs it.
		Replace: []replacement{
			{Old: sdk + "common", New: moduleVersion{sdk + "common", "v1.3.103"}},
			{Old: sdk + "vpc", New: moduleVersion{sdk + "vpc", "v1.3.75"}},
		},
	}
	return piece{
		name: "flannel", version: v.Flannel, recipe: build,
		files: []File{{Path: program, Checksum: program + ".sha256"}, imageFile(tag)},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := build.build(ctx, w)
			if err != nil {
				return err
			}
			if err := os.Rename(filepath.Join(bin, "flannel"), w.file(program)); err != nil {
				return err
			}
			return flannelImage(tag, w.file(program)).write(w.file(imageFile(tag).Path))
		},
	}
}

// flannelImage puts flanneld at the same path as the official image.
func flannelImage(tag, program string) image {
	return image{
		tag: tag,
		config: v1.Config{
			Entrypoint: []string{"/opt/bin/flanneld"},
			Env:        []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
			WorkingDir: "/",
		},
		layer: []entry{
			{name: "opt/", mode: 0o755},
			{name: "opt/bin/", mode: 0o755},
			{name: "opt/bin/flanneld", mode: 0o755, from: program},
			{name: "tmp/", mode: 0o1777},
		},
	}
}
