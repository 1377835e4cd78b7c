package components

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// packetFilterPackages contain the programs that kube-router calls, and their libraries.
var packetFilterPackages = []string{"iptables", "libxtables12", "libnftnl11", "libmnl0", "ipset", "libipset13", "libc6"}

// kubeRouterPiece builds the kube-router image. The official image is based on Alpine. This image
// has Debian's iptables instead, with the same backend (nftables) as Debian hosts.
func kubeRouterPiece(v Versions, packages *debian) piece {
	const module = "github.com/cloudnativelabs/kube-router/v2"
	version := "v" + v.KubeRouter
	tag := "docker.io/cloudnativelabs/kube-router:" + version
	build := goModule{
		Require:  []moduleVersion{{module, version}},
		Programs: []string{module + "/cmd/kube-router"},
		X:        map[string]string{module + "/pkg/version.Version": version},
	}
	return piece{
		name: "kube-router", version: v.KubeRouter, recipe: []any{build, packetFilterPackages},
		files: []File{imageFile(tag)},
		build: func(ctx context.Context, w *workshop) error {
			bin, err := build.build(ctx, w)
			if err != nil {
				return err
			}
			var layer []entry
			for _, name := range packetFilterPackages {
				dir, _, err := packages.unpack(ctx, w, name)
				if err != nil {
					return err
				}
				files, err := programFiles(dir)
				if err != nil {
					return err
				}
				layer = append(layer, files...)
			}
			return kubeRouterImage(tag, filepath.Join(bin, "kube-router"), layer).write(w.file(imageFile(tag).Path))
		},
	}
}

// programFiles returns the programs and libraries of an unpacked package.
func programFiles(dir string) ([]entry, error) {
	var files []entry
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		name := strings.TrimPrefix(path, dir+"/")
		if !strings.Contains(name, "bin/") && !strings.Contains(name, ".so") || strings.Contains(name, "/gconv/") {
			return nil
		}
		if d.Type()&fs.ModeSymlink == 0 {
			files = append(files, entry{name: name, mode: 0o755, from: path})
			return nil
		}
		target, err := os.Readlink(path)
		files = append(files, entry{name: name, link: target})
		return err
	})
	return files, err
}

// kubeRouterImage puts kube-router at the same path as the official image.
func kubeRouterImage(tag, program string, packages []entry) image {
	layer := append(packages, entry{name: "usr/local/bin/kube-router", mode: 0o755, from: program})
	layer = append(layer, iptablesLinks()...)
	return image{
		tag: tag,
		config: v1.Config{
			Entrypoint: []string{"/usr/local/bin/kube-router"},
			Env:        []string{imagePath},
			WorkingDir: "/",
		},
		layer: append(layer, entry{name: "run/", mode: 0o755}, entry{name: "tmp/", mode: 0o1777}),
	}
}

// iptablesLinks returns the commands of iptables, with the nftables backend.
func iptablesLinks() []entry {
	var links []entry
	for _, name := range []string{"iptables", "iptables-save", "iptables-restore", "ip6tables", "ip6tables-save", "ip6tables-restore"} {
		links = append(links, entry{name: "usr/local/sbin/" + name, link: "/usr/sbin/xtables-nft-multi"})
	}
	return links
}
