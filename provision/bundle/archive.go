package bundle

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/localfile"
	"github.com/kinstall/kinstall/provision/release"
)

// Pack writes the files in dir to a tar archive and returns their names. To create an incremental
// bundle, set the parameter "earlier" to the directory of a previous bundle. Pack then omits the
// files that have not changed since that bundle.
func Pack(ctx context.Context, store *release.Store, dir, earlier, archive string) (packed []string, err error) {
	err = localfile.ReplaceBy(archive, 0o644, func(file io.Writer) error {
		w := tar.NewWriter(file)
		err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			if earlier != "" {
				before, _ := store.HashFile(ctx, filepath.Join(earlier, name)) // "" if the file is missing
				if now, err := store.HashFile(ctx, filepath.Join(dir, name)); err != nil || now == before {
					return err
				}
			}
			packed = append(packed, name)
			return errors.Join(packFile(w, dir, name), ctx.Err())
		})
		return errors.Join(err, w.Close())
	})
	return packed, err
}

func packFile(w *tar.Writer, dir, name string) error {
	file, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err == nil {
		err = w.WriteHeader(&tar.Header{Name: name, Size: info.Size(), Mode: 0o644})
	}
	if err == nil {
		_, err = io.Copy(w, file)
	}
	return err
}

// Unpack returns a directory with the files of all bundles. If several bundles contain the same
// file, the last bundle wins. Archives are extracted into the cache and reused by later calls. If
// the only bundle is already a directory, Unpack returns that directory.
func Unpack(ctx context.Context, store *release.Store, bundles []string) (string, error) {
	var digests []string
	for _, path := range bundles {
		path, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() && len(bundles) == 1 {
			return path, nil
		}
		digest, err := store.HashFile(ctx, path)
		if err != nil {
			return "", err
		}
		digests = append(digests, digest)
	}
	dir := filepath.Join(store.CacheDir(), "bundles", resource.SHA256([]byte(strings.Join(digests, "")))[:16])
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return "", err
	}
	partial, err := os.MkdirTemp(filepath.Dir(dir), "*.part")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	for _, path := range bundles {
		if err := unpack(path, partial); err != nil {
			return "", fmt.Errorf("unpack %s: %w", path, err)
		}
	}
	if err := os.Rename(partial, dir); err != nil && !errors.Is(err, fs.ErrExist) { // another kinstall may have unpacked it first
		return "", err
	}
	return dir, nil
}

func unpack(archive, dir string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	for r := tar.NewReader(file); ; {
		header, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case header.Typeflag == tar.TypeDir:
			continue
		case header.Typeflag != tar.TypeReg || !filepath.IsLocal(header.Name):
			return fmt.Errorf("%q is not a regular file inside the bundle", header.Name)
		}
		if err := localfile.Copy(filepath.Join(dir, filepath.FromSlash(header.Name)), r); err != nil {
			return fmt.Errorf("%q: %w", header.Name, err)
		}
	}
}
