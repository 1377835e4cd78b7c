package release

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/provision/localfile"
)

// The method cached returns the path in the cache of the download with the given digest. The cache
// directory holds:
//   - sha256/HEX: downloads, named by digest (*.part while in progress)
//   - stamps/HEX: for each hashed file, its digest and its metadata at that time
//   - images/HEX: for each pulled image, the digest of its archive
//   - bundles/HEX: archives that package bundle has unpacked
//
// If a file in stamps or images is lost or damaged, it is computed again.
func (s *Store) cached(digest string) string { return filepath.Join(s.cacheDir, "sha256", digest) }

// CacheDir returns the directory for downloads.
func (s *Store) CacheDir() string { return s.cacheDir }

func nameOf(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// stamp is the metadata of a file at the time when it was hashed. If the metadata is still the
// same, the file is unchanged. It includes the ctime and the inode, because a modified file can
// have its old size and mtime.
type stamp struct {
	Path     string `json:"path"`
	Size     int64  `json:"size"`
	Modified int64  `json:"mtime_ns"`
	Changed  int64  `json:"ctime_ns"`
	Inode    uint64 `json:"inode"`
	SHA256   string `json:"sha256,omitempty"`
}

func stampOf(path string, f *os.File) (stamp, error) {
	info, err := f.Stat()
	if err != nil {
		return stamp{}, err
	}
	if !info.Mode().IsRegular() {
		return stamp{}, fmt.Errorf("%s: is not a regular file", path)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return stamp{}, fmt.Errorf("stat %s: %w", path, err)
	}
	changed := time.Unix(st.Ctim.Unix())
	return stamp{Path: path, Size: info.Size(), Modified: info.ModTime().UnixNano(), Changed: changed.UnixNano(), Inode: st.Ino}, nil
}

// HashFile returns a file's SHA-256 digest. If the file's metadata has not changed since it was
// last hashed, HashFile returns the cached digest without reading the file.
func (s *Store) HashFile(ctx context.Context, path string) (string, error) {
	return s.once(ctx, "hash "+path, func() (string, error) {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer f.Close()
		before, err := stampOf(path, f)
		if err != nil {
			return "", err
		}
		if known, ok := s.cachedDigest(before); ok {
			return known, nil
		}
		hash := sha256.New()
		if _, err := io.Copy(hash, f); err != nil {
			return "", fmt.Errorf("hash %s: %w", path, err)
		}
		digest := hex.EncodeToString(hash.Sum(nil))
		after, err := stampOf(path, f)
		if err != nil {
			return "", err
		}
		// Don't cache the digest of a recently written file. Timestamps have a limited resolution,
		// so another write right now might not change them, and the cached digest would be wrong.
		if after == before && time.Since(time.Unix(0, after.Changed)) > 100*time.Millisecond {
			s.cacheDigest(after, digest)
		}
		return digest, nil
	})
}

func (s *Store) cachePath(folder, key string) string {
	return filepath.Join(s.cacheDir, folder, nameOf(key))
}

func (s *Store) stampPath(path string) string { return s.cachePath("stamps", path) }

// cachedDigest returns the cached digest of an unchanged file.
func (s *Store) cachedDigest(now stamp) (string, bool) {
	var then stamp
	if !readJSON(s.stampPath(now.Path), &then) || !isDigest(then.SHA256) {
		return "", false
	}
	digest := then.SHA256
	then.SHA256 = ""
	return digest, then == now
}

func (s *Store) cacheDigest(st stamp, digest string) {
	st.SHA256 = digest
	writeJSON(s.stampPath(st.Path), st)
}

// readJSON reads a cache record. It returns false if the record is missing or damaged.
func readJSON(path string, value any) bool {
	data, err := os.ReadFile(path)
	return err == nil && json.Unmarshal(data, value) == nil
}

// writeJSON writes a cache record. It ignores errors, because records only save time.
func writeJSON(path string, value any) {
	data, err := json.Marshal(value)
	if err != nil || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
		return
	}
	_ = localfile.Replace(path, data, 0o600)
}

// The type partial is an incomplete file in the cache.
type partial struct{ *os.File }

// newPartial creates an empty temporary file for a download. It also removes temporary files that
// are more than a day old, which killed runs have left behind.
func (s *Store) newPartial() (*partial, error) {
	dir := filepath.Join(s.cacheDir, "sha256")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make cache directory: %w", err)
	}
	left, _ := filepath.Glob(filepath.Join(dir, "*.part")) // the pattern is well-formed
	for _, path := range left {
		if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) > 24*time.Hour {
			os.Remove(path)
		}
	}
	f, err := os.CreateTemp(dir, "*.part") // CreateTemp sets the mode 0600
	if err != nil {
		return nil, err
	}
	return &partial{f}, nil
}

func (p *partial) discard() {
	p.Close()
	os.Remove(p.Name())
}

// keep syncs a complete download to disk and renames it to its final path in the cache.
func (s *Store) keep(p *partial, digest string) error {
	path := s.cached(digest)
	if err := p.Sync(); err != nil {
		return err
	}
	if err := os.Rename(p.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Sync(); err != nil {
		return err
	}
	// Cache the digest although the file was just written. Unlike in HashFile, this is safe,
	// because no other process writes to the file.
	if st, err := stampOf(path, p.File); err == nil {
		s.cacheDigest(st, digest)
	}
	return p.Close()
}

func wait(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}
