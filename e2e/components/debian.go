package components

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// debian downloads Debian 12 packages without installing them. Concurrent builds must share one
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

// unpackWithDependencies extracts packages and all their dependencies into one directory.
func (d *debian) unpackWithDependencies(ctx context.Context, w *workshop, names []string) (string, error) {
	root, _, err := d.unpack(ctx, w, names[0]) // this also fetches the package index, if it is missing
	if err != nil {
		return "", err
	}
	apt, err := aptFor(ctx, w, native)
	if err != nil {
		return "", err
	}
	if _, err := w.mkdir("archives/partial"); err != nil {
		return "", err
	}
	archives := filepath.Join(w.dir, "archives")
	apt = append(apt, "-oDir::State::Status=/dev/null", "-oDir::Cache::Archives="+archives, "install", "--yes", "--download-only", "--no-install-recommends")
	if _, err := w.run(ctx, command{argv: append(apt, names...)}); err != nil {
		return "", err
	}
	_, err = w.run(ctx, command{dir: archives, argv: []string{"sh", "-ec", `for p in *.deb; do dpkg-deb --extract "$p" "$0"; done`, root}})
	return root, err
}

// download fetches the package file. If that fails, it updates the package index, which may be
// missing or outdated, and retries.
func (d *debian) download(ctx context.Context, w *workshop, t target, dir, name string) error {
	d.updating.Lock()
	defer d.updating.Unlock()
	apt, err := aptFor(ctx, w, t)
	if err != nil {
		return err
	}
	get := command{dir: dir, argv: slices.Concat(apt, []string{"download", name})}
	_, first := w.run(ctx, get)
	if first == nil || ctx.Err() != nil {
		return first
	}
	if _, err := w.run(ctx, command{dir: dir, argv: append(apt, "update")}); err != nil {
		return errors.Join(first, err)
	}
	_, err = w.run(ctx, get)
	return err
}

const debianKeyring = "/usr/share/keyrings/debian-archive-keyring.gpg"

// aptFor returns an apt-get command line for Debian 12's packages of the target's architecture. The
// lab's machines run these programs, so the host's own release must not matter.
func aptFor(ctx context.Context, w *workshop, t target) ([]string, error) {
	apt := []string{"apt-get", "--quiet"}
	release, err := os.ReadFile("/etc/os-release")
	if err != nil {
		return nil, err
	}
	bookworm := strings.Contains(string(release), "VERSION_CODENAME=bookworm")
	if bookworm && t == native {
		return apt, nil
	}
	// Use a temporary package index, so that this machine's apt and dpkg stay unchanged.
	if _, err := w.mkdir("apt/partial"); err != nil {
		return nil, err
	}
	state := filepath.Join(w.dir, "apt")
	apt = append(apt, "-oAPT::Architecture="+t.arch(), "-oAPT::Architectures="+t.arch(),
		"-oDir::State::Lists="+state, "-oDir::State::Status=/dev/null", "-oDir::Cache="+state)
	if bookworm {
		return apt, nil
	}
	if _, err := os.Stat(debianKeyring); err != nil { // Ubuntu does not install it
		if _, err := w.run(ctx, command{argv: []string{"sh", "-c", "apt-get -q update && apt-get -q -y install debian-archive-keyring"}}); err != nil {
			return nil, fmt.Errorf("the lab needs apt-get, dpkg-deb and the package debian-archive-keyring: %w", err)
		}
	}
	sources := filepath.Join(w.dir, "bookworm.list")
	err = os.WriteFile(sources, []byte("deb [signed-by="+debianKeyring+"] http://deb.debian.org/debian bookworm main\n"), 0o644)
	return append(apt, "-oDir::Etc::SourceList="+sources, "-oDir::Etc::SourceParts=/dev/null"), err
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
