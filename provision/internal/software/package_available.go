package software

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"regexp"

	"github.com/kinstall/kinstall/provision/packages"
)

// CheckAvailable returns an error if a host can't get a package, from the bundle or else from its own
// repositories. It installs nothing. Call FindRepositories first.
func (ap *Appliers) CheckAvailable(ctx context.Context, host, name string) error {
	if n, bundled := ap.Repositories[host]; bundled {
		archive, err := ap.Files.Releases.Fetch(ctx, n.Location, n.SHA256, func(_, _ int64) {})
		if err != nil {
			return err
		}
		return findPackage(archive, name)
	}
	m, err := ap.Fleet.Connect(ctx, host)
	if err != nil {
		return err
	}
	facts := ap.Facts(host)
	_, err = m.Look(ctx, "download "+name, `work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
cd "$work"
`+packages.For(&facts.Host).TryDownload(name))
	return err
}

// findPackage returns an error unless a bundled repository has a package's .deb or .rpm file.
func findPackage(archive, name string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	wanted := regexp.MustCompile(`^` + regexp.QuoteMeta(name) + `([_.]|-\d)`)
	for entries := tar.NewReader(file); ; {
		entry, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return errors.New("the bundle does not have it")
		}
		if err != nil || wanted.MatchString(path.Base(entry.Name)) {
			return err
		}
	}
}
