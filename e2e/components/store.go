package components

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A piece is a group of mirror files that are built and cached together, such as all Kubernetes
// binaries of one version.
type piece struct {
	name    string
	version string
	files   []File // the files that the build must create; the store writes their checksum files

	// recipe holds all inputs of the build as JSON-encodable data: module requirements, sources,
	// flags and image configuration.
	recipe any

	// revision is part of the cache key. Increment it when a change to the piece's build function
	// alters the output, so that the piece is rebuilt.
	revision int

	build func(context.Context, *workshop) error
}

// storeRevision is part of every cache key. Increment it when this package changes how it writes
// checksum files, archives or images, so that everything is rebuilt.
const storeRevision = 1

// The key method returns the piece's readable cache key, which changes whenever the output could
// change.
func (p piece) key() (string, error) {
	recipe, err := json.Marshal(struct {
		Name, Version   string
		Files           []File
		Recipe          any
		Revision, Store int
	}{p.name, p.version, p.files, p.recipe, p.revision, storeRevision})
	if err != nil {
		return "", fmt.Errorf("components: recipe of %s: %w", p.name, err)
	}
	sum := sha256.Sum256(recipe)
	return p.name + "-" + p.version + "-" + hex.EncodeToString(sum[:6]), nil
}

// A stamp lists the output files of a build. It is written after all these files, so its presence
// shows that the build is complete.
type stamp struct {
	Key   string            `json:"key"`
	Files map[string]status `json:"files"` // keyed by the path in the mirror
}

type status struct {
	Size    int64     `json:"size"`
	ModTime time.Time `json:"modTime"`
}

func (s status) of(info fs.FileInfo) bool {
	return info.Mode().IsRegular() && info.Size() == s.Size && info.ModTime().Equal(s.ModTime)
}

// The intact method reports whether every file still has the size and modification time that it had
// after the build. It does not read the files; Mirror.Check does that.
func (s stamp) intact(dir string) bool {
	if len(s.Files) == 0 {
		return false
	}
	for name, want := range s.Files {
		info, err := os.Lstat(filepath.Join(dir, "files", filepath.FromSlash(name)))
		if err != nil || !want.of(info) {
			return false
		}
	}
	return true
}

func (s stamp) size() int64 {
	var n int64
	for _, f := range s.Files {
		n += f.Size
	}
	return n
}

// A store manages the builder's files in the lab's cache directory. An open store holds a lock, so
// that only one builder uses these files at a time.
//
//	mirror/                          the mirror, hard links into pieces
//	components/lock
//	components/pieces/KEY/files/     one piece, with paths as in the mirror
//	components/pieces/KEY/stamp.json
//	components/logs/KEY.log          the output of the piece's last build
//	components/tmp/                  builds in progress
type store struct {
	dir  string
	lock *os.File
}

// openStore creates and locks the store. If the lock is busy, it calls waiting() once and waits for
// the lock.
func openStore(ctx context.Context, dir string, waiting func()) (*store, error) {
	s := &store{dir: dir}
	for _, d := range []string{s.mirror(), s.own("pieces"), s.own("logs")} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, fmt.Errorf("components: make the cache: %w", err)
		}
	}
	lock, err := os.OpenFile(s.own("lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("components: lock the cache: %w", err)
	}
	if err := flock(ctx, lock, waiting); err != nil {
		lock.Close()
		return nil, fmt.Errorf("components: lock %s: %w", lock.Name(), err)
	}
	s.lock = lock
	// This builder holds the lock, so any temporary files are leftovers of a builder that crashed.
	if err := os.RemoveAll(s.tmp()); err != nil {
		return nil, errors.Join(fmt.Errorf("components: clear the cache: %w", err), s.close())
	}
	return s, nil
}

// flock takes an exclusive lock on f. It polls instead of blocking, because ctx cannot cancel a
// blocking system call.
func flock(ctx context.Context, f *os.File, waiting func()) error {
	const interval = 200 * time.Millisecond
	for first := true; ; first = false {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			return err
		}
		if first {
			waiting()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(interval):
		}
	}
}

func (s *store) close() error { return s.lock.Close() }

func (s *store) mirror() string { return filepath.Join(s.dir, "mirror") }
func (s *store) tmp() string    { return s.own("tmp") }

func (s *store) own(elements ...string) string {
	return filepath.Join(append([]string{s.dir, "components"}, elements...)...)
}

// The piece method returns the cache directory of p. The caller must have checked that p.key()
// succeeds.
func (s *store) piece(p piece) string {
	key, err := p.key()
	if err != nil {
		return ""
	}
	return s.own("pieces", key)
}

// The stamp method reads stamp.json, which lists the files of the piece's completed build. If that
// file is missing or invalid, the result is empty, so that the piece is rebuilt.
func (s *store) stamp(p piece) (stamp, error) {
	key, err := p.key()
	if err != nil {
		return stamp{}, err
	}
	data, err := os.ReadFile(s.own("pieces", key, "stamp.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return stamp{}, nil
	}
	if err != nil {
		return stamp{}, fmt.Errorf("components: %w", err)
	}
	var st stamp
	if json.Unmarshal(data, &st) != nil || st.Key != key {
		return stamp{}, nil //nolint:nilerr // a stamp that can't be read is as good as none
	}
	return st, nil
}

// The build method builds the piece in a temporary directory, and moves it into place when it is
// complete.
func (s *store) build(ctx context.Context, p piece) (_ stamp, err error) {
	key, err := p.key()
	if err != nil {
		return stamp{}, err
	}
	if err := os.MkdirAll(s.tmp(), 0o755); err != nil {
		return stamp{}, err
	}
	aside, err := os.MkdirTemp(s.tmp(), p.name+"-")
	if err != nil {
		return stamp{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(aside)) }()

	log, err := os.Create(s.own("logs", key+".log"))
	if err != nil {
		return stamp{}, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()

	w := &workshop{dir: filepath.Join(aside, "work"), files: filepath.Join(aside, "piece", "files"), log: log}
	if err := w.lay(p.files); err != nil {
		return stamp{}, err
	}
	if err := p.build(ctx, w); err != nil {
		return stamp{}, err
	}
	st, err := seal(key, filepath.Join(aside, "piece"), p.files)
	if err != nil {
		return stamp{}, err
	}
	place := s.own("pieces", key)
	if err := os.RemoveAll(place); err != nil {
		return stamp{}, err
	}
	if err := os.Rename(filepath.Join(aside, "piece"), place); err != nil {
		return stamp{}, err
	}
	return st, nil
}

// The seal function marks a build as complete. It writes the checksum files first, and stamp.json
// last.
func seal(key, dir string, files []File) (stamp, error) {
	st := stamp{Key: key, Files: map[string]status{}}
	note := func(name string) error {
		info, err := os.Lstat(filepath.Join(dir, "files", filepath.FromSlash(name)))
		if err != nil {
			return fmt.Errorf("the build did not create %s: %w", name, err)
		}
		if !info.Mode().IsRegular() || info.Size() == 0 {
			return fmt.Errorf("the build output %s is empty or not a regular file", name)
		}
		st.Files[name] = status{Size: info.Size(), ModTime: info.ModTime()}
		return nil
	}
	sums := map[string]string{}
	for _, f := range files {
		if err := note(f.Path); err != nil {
			return stamp{}, err
		}
		digest, err := digestFile(filepath.Join(dir, "files", filepath.FromSlash(f.Path)))
		if err != nil {
			return stamp{}, err
		}
		sums[f.Checksum] += f.line(digest)
	}
	for name, content := range sums {
		if err := os.WriteFile(filepath.Join(dir, "files", filepath.FromSlash(name)), []byte(content), 0o644); err != nil {
			return stamp{}, err
		}
		if err := note(name); err != nil {
			return stamp{}, err
		}
	}
	data, err := json.MarshalIndent(st, "", "  ")
	if err != nil {
		return stamp{}, err
	}
	return st, os.WriteFile(filepath.Join(dir, "stamp.json"), append(data, '\n'), 0o644)
}

// publish links the files of a cached piece into the mirror. It skips files that are already
// linked. Checksum lists are merged instead, because two architectures can share one list.
func (s *store) publish(p piece) error {
	st, err := s.stamp(p)
	if err != nil {
		return err
	}
	for name := range st.Files {
		from := filepath.Join(s.piece(p), "files", filepath.FromSlash(name))
		place := link
		if slices.ContainsFunc(p.files, func(f File) bool { return f.Checksum == name && !f.bare }) {
			place = mergeChecksums
		}
		if err := place(from, filepath.Join(s.mirror(), filepath.FromSlash(name)), s.tmp()); err != nil {
			return fmt.Errorf("components: mirror %s: %w", name, err)
		}
	}
	return nil
}

// mergeChecksums atomically adds the lines of the checksum list "from" to the list "to". They replace
// older lines for the same files.
func mergeChecksums(from, to, tmp string) error {
	old, err := os.ReadFile(to)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	added, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	lines := map[string]string{}
	for line := range strings.Lines(string(old) + "\n" + string(added)) {
		if fields := strings.Fields(line); len(fields) == 2 {
			lines[fields[1]] = line
		}
	}
	merged := strings.Join(slices.Sorted(maps.Values(lines)), "")
	if merged == string(old) {
		return nil
	}
	aside := filepath.Join(tmp, "checksums")
	if err := errors.Join(os.MkdirAll(tmp, 0o755), os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(aside, []byte(merged), 0o644)); err != nil {
		return err
	}
	return os.Rename(aside, to)
}

// link atomically creates or replaces the file "to" as a hard link to the file "from".
func link(from, to, tmp string) error {
	source, err := os.Lstat(from)
	if err != nil {
		return err
	}
	if info, err := os.Lstat(to); err == nil && os.SameFile(source, info) {
		return nil
	}
	for _, dir := range []string{filepath.Dir(to), tmp} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	aside, err := os.MkdirTemp(tmp, "link-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(aside)
	if err := os.Link(from, filepath.Join(aside, "file")); err != nil {
		return err
	}
	return os.Rename(filepath.Join(aside, "file"), to)
}
