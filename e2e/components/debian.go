package components

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// debian downloads Debian packages without installing them. Concurrent builds must share one
// instance, so that its mutex prevents two updates of apt's package lists at the same time.
type debian struct {
	updating sync.Mutex
}

// unpack downloads and extracts the version of a package that apt would install. It returns the
// directory with the extracted files, and the package's version.
func (d *debian) unpack(ctx context.Context, w *workshop, name string) (dir, version string, err error) {
	return d.unpackFor(ctx, w, native, name)
}

// unpackFor is like unpack, but takes the package of the target's architecture.
func (d *debian) unpackFor(ctx context.Context, w *workshop, t target, name string) (dir, version string, err error) {
	packages, err := w.mkdir("package")
	if err != nil {
		return "", "", err
	}
	if err := d.download(ctx, w, t, packages, name); err != nil {
		return "", "", err
	}
	// The file name includes the version and the architecture.
	found, err := filepath.Glob(filepath.Join(packages, name+"_*.deb"))
	if err != nil {
		return "", "", err
	}
	if len(found) != 1 {
		return "", "", fmt.Errorf("apt-get download %s left %d packages, want 1", name, len(found))
	}
	out, err := w.run(ctx, command{dir: packages, argv: []string{"dpkg-deb", "--field", found[0], "Version"}})
	if err != nil {
		return "", "", err
	}
	if dir, err = w.mkdir("unpacked"); err != nil {
		return "", "", err
	}
	if _, err := w.run(ctx, command{dir: packages, argv: []string{"dpkg-deb", "--extract", found[0], dir}}); err != nil {
		return "", "", err
	}
	return dir, strings.TrimSpace(string(out)), nil
}

// download fetches the package file. If that fails, it updates the package index, which may be
// missing or outdated, and retries.
func (d *debian) download(ctx context.Context, w *workshop, t target, dir, name string) error {
	d.updating.Lock()
	defer d.updating.Unlock()
	apt := []string{"apt-get", "--quiet"}
	if t != native {
		// Use a temporary package index, so that this machine's apt and dpkg stay unchanged.
		if _, err := w.mkdir("apt/partial"); err != nil {
			return err
		}
		state := filepath.Join(w.dir, "apt")
		apt = append(apt, "-oAPT::Architecture="+t.arch(), "-oAPT::Architectures="+t.arch(),
			"-oDir::State::Lists="+state, "-oDir::State::Status=/dev/null", "-oDir::Cache="+state)
	}
	get := command{dir: dir, argv: slices.Concat(apt, []string{"download", name})}
	_, first := w.run(ctx, get)
	if first == nil || ctx.Err() != nil {
		return first
	}
	if _, err := w.run(ctx, command{dir: dir, argv: append(apt, "update")}); err != nil {
		return errors.Join(first, err)
	}
	_, err := w.run(ctx, get)
	return err
}

// The upstream function strips the epoch, the Debian revision and any repack suffix from a Debian
// version (deb-version(7)): "1.1.5+ds1-1" becomes "1.1.5".
func upstream(version string) string {
	if _, rest, ok := strings.Cut(version, ":"); ok {
		version = rest
	}
	if i := strings.LastIndexByte(version, '-'); i >= 0 {
		version = version[:i]
	}
	version, _, _ = strings.Cut(version, "+")
	return version
}
