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

// cached returns the path of a download. The cache directory holds:
//
//	sha256/HEX    downloads by digest; *.part while in progress
//	stamps/HEX    a file's metadata when it was last hashed, by path
//	images/HEX    the archive of an image, by reference and digest
//	bundles/HEX   unpacked archives of package bundle
//
// Losing or damaging stamps and images only costs time.
func (s *Store) cached(digest string) string { return filepath.Join(s.cacheDir, "sha256", digest) }

// CacheDir returns the directory for downloads.
func (s *Store) CacheDir() string { return s.cacheDir }

func nameOf(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// stamp detects whether a file has changed since it was hashed. It includes the change time and
// inode, because size and modification time can be restored.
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

// HashFile returns a file's digest. It uses the stamp if the file is unchanged.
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
		// Don't cache the digest of a recently written file. It could change again within the
		// resolution of its timestamps.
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

// partial is an incomplete file in the cache.
type partial struct{ *os.File }

// newPartial creates an empty partial file. It also removes those that killed runs left more than a
// day ago.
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
	f, err := os.CreateTemp(dir, "*.part") // 0600
	if err != nil {
		return nil, err
	}
	return &partial{f}, nil
}

func (p *partial) discard() {
	p.Close()
	os.Remove(p.Name())
}

// keep syncs a complete file and renames it to its place in the cache.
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
	if st, err := stampOf(path, p.File); err == nil { // safe to cache at once: no other process has written the file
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
