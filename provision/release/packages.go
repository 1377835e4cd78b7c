package release

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/kinstall/kinstall/provision/localfile"
)

// PackagesLocation returns the location of a system's package repository in a bundle. See
// distribution.System.
func PackagesLocation(system string) string { return "packages/" + system + ".tar" }

// Packages returns the expected digest of a system's package repository, or "" if the source has
// none. Only a directory source is checked, because a site with a web server can also mirror
// packages.
func (s *Store) Packages(ctx context.Context, system string) (sha256 string, err error) {
	location := PackagesLocation(system)
	if _, err := os.Stat(filepath.Join(s.dir, location)); s.dir == "" || isMissing(err) {
		return "", nil
	}
	return s.Digest(ctx, Wanted{Name: "the packages for " + system, Location: location})
}

// AddPackages is like Copy, for a system's package repository. The callback writes the repository's
// content.
func (s *Store) AddPackages(ctx context.Context, dir, system string, write func(io.Writer) error) (missing bool, err error) {
	file := filepath.Join(dir, PackagesLocation(system))
	before, _ := s.HashFile(ctx, file) // "" if the file is missing
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return false, err
	}
	if err := localfile.ReplaceBy(file, 0o644, write); err != nil {
		return false, err
	}
	digest, err := s.HashFile(ctx, file)
	if err != nil {
		return false, err
	}
	return digest != before, addChecksum(file+".sha256", digest, path.Base(file))
}
