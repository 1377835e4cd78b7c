package components

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/provision/release"
)

// published lists the pieces whose files all have an official download. Other tools of tests, such
// as the toolbox, are always built.
var published = []string{"kubernetes", "etcd", "containerd", "cni", "runc", "coredns", "pause", "flannel", "kube-router", "conformance-images"}

// choose returns the pieces in the form that KINSTALL_COMPONENTS selects.
func (b *Builder) choose(pieces []piece) ([]piece, error) {
	switch mode := os.Getenv("KINSTALL_COMPONENTS"); mode {
	case "", "source":
		return pieces, nil
	case "official":
	default:
		return nil, fmt.Errorf("components: KINSTALL_COMPONENTS is %q: want source or official", mode)
	}
	pieces = slices.Clone(pieces)
	for i, p := range pieces {
		if slices.Contains(published, p.name) {
			pieces[i].recipe = "official"
			pieces[i].build = func(ctx context.Context, w *workshop) error { return b.download(ctx, w, p) }
		}
	}
	return pieces, nil
}

// download fetches and verifies the official files of a piece, as `kinstall bundle` does.
func (b *Builder) download(ctx context.Context, w *workshop, p piece) error {
	config := release.Config{CacheDir: w.dir, Images: map[string]release.Image{}, Transport: b.transport}
	for _, f := range p.files {
		if host, _, _ := strings.Cut(f.Path, "/"); host != "dl.k8s.io" && host != "github.com" {
			repository, tag := path.Split(strings.TrimSuffix(f.Path, ".tar"))
			config.Images[f.Path] = release.Image{Reference: path.Clean(repository) + ":" + tag, Architecture: goarch}
		}
	}
	store, err := release.New(config)
	if err != nil {
		return err
	}
	for _, f := range p.files {
		wanted := release.Wanted{Name: p.name, Version: p.version, Location: f.Path, ChecksumLocation: f.Checksum}
		if p.name == "flannel" { // flannel publishes no checksum file, so GitHub's digest is used
			wanted.ChecksumLocation = ""
		}
		digest, err := store.Digest(ctx, wanted)
		if err != nil {
			return err
		}
		file, err := store.Fetch(ctx, f.Path, digest, nil)
		if err != nil {
			return err
		}
		if err := os.Chmod(file, 0o755); err != nil { // tests run kubectl and kubeadm from the mirror
			return err
		}
		if err := os.Rename(file, w.file(f.Path)); err != nil {
			return err
		}
	}
	return nil
}
