package release

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/kinstall/kinstall/provision/localfile"
)

// PackagesLocation returns the path, within a bundle, of the archive with the OS packages for a
// system such as "debian-12-amd64". See distribution.System.
func PackagesLocation(system string) string { return "packages/" + system + ".tar" }

// Packages returns the expected digest of the archive with the OS packages for a system such as
// "debian-12-amd64". It returns "" if the source has no such archive. It looks for the archive only
// if the source is a directory: a site that runs a mirror can also serve a regular package
// repository.
func (s *Store) Packages(ctx context.Context, system string) (sha256 string, err error) {
	location := PackagesLocation(system)
	if _, err := os.Stat(filepath.Join(s.dir, location)); s.dir == "" || isMissing(err) {
		return "", nil
	}
	return s.Digest(ctx, Wanted{Name: "the packages for " + system, Location: location})
}

// AddPackages stores the archive with a system's OS packages in dir, together with its checksum.
// The callback writes the archive's content. The result "missing" is true if dir did not already
// have an identical archive.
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
