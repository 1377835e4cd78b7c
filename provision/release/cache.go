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

// The cache directory holds
//
//	sha256/HEX      downloads by digest; *.part while under way
//	stamps/HEX      what a file was like when it was hashed last, by its path
//	images/HEX      which archive an image became, by its reference and digest
//	bundles/HEX     archives of package bundle, unpacked
//
// Stamps and images are conveniences: lost or damaged ones cost time only.
func (s *Store) cached(digest string) string { return filepath.Join(s.cacheDir, "sha256", digest) }

// CacheDir is where downloads are kept.
func (s *Store) CacheDir() string { return s.cacheDir }

func nameOf(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// stamp tells whether a file is still the one that was hashed. Change time and
// inode are part of it because size and modification time can be put back.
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

// HashFile returns a file's digest, from its stamp if nothing moved since.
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
		if known, ok := s.known(before); ok {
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
		// A file that is being written, or was a moment ago, may change again
		// within the resolution of its times: it is hashed anew next time.
		if after == before && time.Since(time.Unix(0, after.Changed)) > 100*time.Millisecond {
			s.remember(after, digest)
		}
		return digest, nil
	})
}

func (s *Store) cachePath(folder, key string) string {
	return filepath.Join(s.cacheDir, folder, nameOf(key))
}

func (s *Store) stampPath(path string) string { return s.cachePath("stamps", path) }

// known returns the remembered digest of a file that is still as it was.
func (s *Store) known(now stamp) (string, bool) {
	var then stamp
	if !readJSON(s.stampPath(now.Path), &then) || !isDigest(then.SHA256) {
		return "", false
	}
	digest := then.SHA256
	then.SHA256 = ""
	return digest, then == now
}

func (s *Store) remember(st stamp, digest string) {
	st.SHA256 = digest
	writeJSON(s.stampPath(st.Path), st)
}

// readJSON reads a record of the cache; false if there is none or it is damaged.
func readJSON(path string, value any) bool {
	data, err := os.ReadFile(path)
	return err == nil && json.Unmarshal(data, value) == nil
}

// writeJSON writes a record of the cache. A record that can't be written is
// not an error: all it can do is save time.
func writeJSON(path string, value any) {
	data, err := json.Marshal(value)
	if err != nil || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
		return
	}
	_ = localfile.Replace(path, data, 0o600)
}

// partial is a file of the cache that is not complete yet.
type partial struct{ *os.File }

// newPartial makes an empty one. What killed runs left of theirs goes after a day.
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

// keep puts a complete file into its place, on disk before it bears its name.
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
	if st, err := stampOf(path, p.File); err == nil { // nobody but us has written it
		s.remember(st, digest)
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
