package release

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/kinstall/kinstall/provision/localfile"
)

// PackagesLocation is where a bundle has the repository for a system, see distribution.System.
func PackagesLocation(system string) string { return "packages/" + system + ".tar" }

// Packages returns the digest that a system's repository ought to have, "" if the source has
// none. Only directories are asked: a site with a web server has a mirror of packages, too.
func (s *Store) Packages(ctx context.Context, system string) (sha256 string, err error) {
	location := PackagesLocation(system)
	if _, err := os.Stat(filepath.Join(s.dir, location)); s.dir == "" || isMissing(err) {
		return "", nil
	}
	return s.Digest(ctx, Wanted{Name: "the packages for " + system, Location: location})
}

// AddPackages puts a system's repository, which write makes, into a directory as Copy does.
func (s *Store) AddPackages(ctx context.Context, dir, system string, write func(io.Writer) error) (missing bool, err error) {
	file := filepath.Join(dir, PackagesLocation(system))
	before, _ := s.HashFile(ctx, file) // "" where there is none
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
