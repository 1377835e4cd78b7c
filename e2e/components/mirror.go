package components

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// File is one file in the mirror, together with the location of its checksum.
type File struct {
	Path     string // slash-separated path below Mirror.Dir: the host and path of the official URL
	Checksum string // path of the checksum file (SHA-256), which several files may share

	// bare is true if the checksum file holds only the hex digest, as on dl.k8s.io, instead of
	// sha256sum's "<hex> <file>" lines.
	bare bool
}

// Mirror is a directory with the layout that `wget -x` of the official download URLs would create.
// An inventory can use it as the source of artifacts.
//
// Its files are hard links into the builder's cache, so do not modify them in place. To test an
// altered or truncated download, copy the file first.
type Mirror struct {
	Dir   string // absolute path of the directory
	Files []File // the files, always in the same order
}

// Check reads every file and compares it with its checksum file. The result contains one error for
// each file that is missing or differs.
func (m Mirror) Check() error {
	var errs []error
	for _, f := range m.Files {
		if err := m.check(f); err != nil {
			errs = append(errs, fmt.Errorf("components: check %s: %w", f.Path, err))
		}
	}
	return errors.Join(errs...)
}

func (m Mirror) check(f File) error {
	sums, err := os.ReadFile(filepath.Join(m.Dir, filepath.FromSlash(f.Checksum)))
	if err != nil {
		return err
	}
	want, err := f.expected(string(sums))
	if err != nil {
		return err
	}
	got, err := digestFile(filepath.Join(m.Dir, filepath.FromSlash(f.Path)))
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("sha-256 is %s, want %s as in %s", got, want, path.Base(f.Checksum))
	}
	return nil
}

// The method "expected" returns the digest that f must have. The argument is the content of f's
// checksum file.
func (f File) expected(sums string) (string, error) {
	if f.bare {
		return validDigest(strings.TrimSpace(sums))
	}
	for line := range strings.Lines(sums) {
		digest, name, ok := strings.Cut(strings.TrimSpace(line), "  ")
		if ok && name == path.Base(f.Path) {
			return validDigest(digest)
		}
	}
	return "", fmt.Errorf("%s does not list %s", path.Base(f.Checksum), path.Base(f.Path))
}

// The line method returns the text that f's checksum file must contain for the given digest.
func (f File) line(digest string) string {
	if f.bare {
		return digest
	}
	return digest + "  " + path.Base(f.Path) + "\n"
}

func validDigest(s string) (string, error) {
	if b, err := hex.DecodeString(s); err != nil || len(b) != sha256.Size {
		return "", fmt.Errorf("%.80q is not a sha-256 digest", s)
	}
	return strings.ToLower(s), nil
}

// digestFile returns the SHA-256 of a file in hex.
func digestFile(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
