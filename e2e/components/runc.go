package components

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// runcPiece takes runc from Debian's package, which has seccomp support. A runc built from its Go
// module alone has no seccomp support and fails to start pods. Unlike the official binary, Debian's
// runc is linked dynamically. Hosts therefore need libseccomp2, which every Debian system has.
func runcPiece(v Versions, t target, packages *debian) piece {
	folder := "github.com/opencontainers/runc/releases/download/v" + v.Runc + "/"
	program := folder + "runc." + t.arch()
	return piece{
		name: t.qualify("runc"), version: v.Runc,
		files: []File{{Path: program, Checksum: folder + "runc.sha256sum"}},
		build: func(ctx context.Context, w *workshop) error {
			dir, version, err := packages.unpackFor(ctx, w, t, "runc")
			if err != nil {
				return err
			}
			if upstream(version) != v.Runc {
				return fmt.Errorf("the Debian package has version %s, not %s: runc is taken from that package, so use version %s",
					version, v.Runc, upstream(version))
			}
			return os.Rename(filepath.Join(dir, "usr", "sbin", "runc"), w.file(program))
		},
	}
}

const defaultRunc = "1.5.4"

// BuildRunc adds kinstall's default runc to the mirror. It needs gcc, pkg-config and libseccomp-dev.
func (b *Builder) BuildRunc(ctx context.Context) (Mirror, error) {
	const module = "github.com/opencontainers/runc"
	build := goModule{Require: []moduleVersion{{module, "v" + defaultRunc}}, Programs: []string{module}, CGO: true, Tags: "seccomp,netgo,osusergo"}
	p := runcPiece(Versions{Runc: defaultRunc}, native, nil)
	p.recipe, p.build = build, func(ctx context.Context, w *workshop) error {
		bin, err := build.build(ctx, w)
		if err != nil {
			return err
		}
		return os.Rename(filepath.Join(bin, "runc"), w.file(p.files[0].Path))
	}
	return b.fill(ctx, []piece{p})
}
