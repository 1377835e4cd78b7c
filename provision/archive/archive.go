// Package archive writes and reads cluster backups. A backup contains an etcd snapshot and the
// local files that a restore needs.
//
// An archive is a gzip-compressed tar file. Unless the passphrase is "", it is encrypted with age
// (https://age-encryption.org/v1). Standard tools can open it:
//
//	age --decrypt lab.backup | tar -xz
//
// The first entry is the Header. The last entry is SHA256SUMS, with the digest of every other file.
// The package also reads plain snapshots, as etcd's tools and the hosts write them.
package archive

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"filippo.io/age"
)

// Header describes an archive.
type Header struct {
	Format      int       `json:"kinstall_backup"` // 1
	Cluster     string    `json:"cluster"`
	Taken       time.Time `json:"taken"`
	Revision    int64     `json:"revision"`
	EtcdVersion string    `json:"etcd_version"`
	// Seen is the highest etcd revision that clients may have seen after the snapshot was taken, or
	// 0 if that is unknown. A restored cluster must start at a higher revision.
	Seen int64 `json:"seen,omitempty"`
}

// Names of the entries that every archive has.
const (
	headerName   = "backup.json"
	snapshotName = "etcd.db"
	sumsName     = "SHA256SUMS"
)

const format = 1

// maxText limits the size of the header and of the digest list, in bytes.
const maxText = 1 << 20

// File is a local file and its name in the archive.
type File struct{ Path, Name string }

// Name returns a file's name in an archive. The name is based on the path relative to the
// inventory's directory, or on the full path for a file outside that directory.
func Name(dir, path string) string {
	if rel, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(rel) {
		return "inventory/" + filepath.ToSlash(rel)
	}
	return "elsewhere" + filepath.ToSlash(path)
}

// Write writes a backup archive that contains the header, the etcd snapshot and the local files.
// The size parameter is the snapshot's length in bytes.
func Write(w io.Writer, passphrase string, h Header, snapshot io.Reader, size int64, files []File) error {
	return write(w, passphrase, 0, h, snapshot, size, files)
}

// write implements Write. workFactor is the scrypt work factor; 0 selects age's default.
func write(w io.Writer, passphrase string, workFactor int, h Header, snapshot io.Reader, size int64, files []File) error {
	encrypted := io.WriteCloser(nopCloser{w})
	if passphrase != "" {
		recipient, err := age.NewScryptRecipient(passphrase)
		if err != nil {
			return fmt.Errorf("passphrase: %w", err)
		}
		if workFactor != 0 {
			recipient.SetWorkFactor(workFactor)
		}
		if encrypted, err = age.Encrypt(w, recipient); err != nil {
			return fmt.Errorf("encrypt: %w", err)
		}
	}
	compressed, err := gzip.NewWriterLevel(encrypted, gzip.BestSpeed)
	if err != nil {
		return err
	}
	a := &writer{tar: tar.NewWriter(compressed), time: h.Taken}
	h.Format = format
	head, err := json.MarshalIndent(h, "", "  ")
	if err != nil {
		return err
	}
	if err := a.add(headerName, bytes.NewReader(head), int64(len(head))); err != nil {
		return err
	}
	if err := a.add(snapshotName, snapshot, size); err != nil {
		return err
	}
	for _, f := range files {
		content, err := os.ReadFile(f.Path)
		if err != nil {
			return err
		}
		if err := a.add(f.Name, bytes.NewReader(content), int64(len(content))); err != nil {
			return err
		}
	}
	sums := a.sums.Bytes()
	if err := a.add(sumsName, bytes.NewReader(sums), int64(len(sums))); err != nil {
		return err
	}
	for _, c := range []io.Closer{a.tar, compressed, encrypted} {
		if err := c.Close(); err != nil {
			return err
		}
	}
	return nil
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

type writer struct {
	tar  *tar.Writer
	time time.Time
	sums bytes.Buffer
}

func (a *writer) add(name string, r io.Reader, size int64) error {
	if err := a.tar.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, ModTime: a.time, Format: tar.FormatPAX}); err != nil {
		return err
	}
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(a.tar, sum), r)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if n < size {
		return fmt.Errorf("%s: %w", name, io.ErrUnexpectedEOF)
	}
	fmt.Fprintf(&a.sums, "%x  %s\n", sum.Sum(nil), name)
	return nil
}

// Error reports why a file can't be used for a restore.
type Error struct {
	Path, Problem, hint string
}

func (e *Error) Error() string { return e.Path + " " + e.Problem }

// Hint tells the user what to do.
func (e *Error) Hint() string { return cmp.Or(e.hint, "use another backup; nothing was changed") }

// Archive is a backup whose digests have all been verified.
type Archive struct {
	Path string
	Header
	SHA256 string // digest of the whole snapshot, including etcd's trailing checksum
	Size   int64  // length of the snapshot, in bytes

	plain    bool // the file is a bare etcd snapshot, not a tar archive
	identity age.Identity
	// The public field holds the archive's CA certificates and its public service account key, by
	// name. The map is behind a pointer so that Archive values can be compared with ==.
	public *map[string][]byte
}

// Open reads and verifies a whole backup. If the file is encrypted, Open calls the passphrase
// function to get the passphrase. If the file is invalid, the error is an *Error.
func Open(path string, passphrase func() (string, error)) (*Archive, error) {
	a := &Archive{Path: path, public: &map[string][]byte{}}
	start := make([]byte, 32)
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	n, err := io.ReadFull(file, start)
	file.Close()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	switch start = start[:n]; {
	case bytes.HasPrefix(start, []byte("age-encryption.org/")):
		secret, err := passphrase()
		if err != nil {
			return nil, err
		}
		identity, err := age.NewScryptIdentity(secret)
		if err != nil {
			return nil, a.problem("can't be read without a passphrase", "")
		}
		a.identity = &cachingIdentity{Identity: identity}
	case bytes.HasPrefix(start, []byte{0x1f, 0x8b}):
	case len(start) >= 20 && bytes.Equal(start[16:20], []byte{0xed, 0xda, 0x0c, 0xed}): // bbolt's magic number
		a.plain = true
	default:
		return nil, a.problem("is neither a backup nor an etcd snapshot", "create a backup with `kinstall backup`; etcd members store their snapshots in the directory that is set in the backup block")
	}
	return a, a.verify()
}

// cachingIdentity caches the decryption key of an archive. The archive is read once for each host,
// and without the cache every read would spend a second and 256 MB to derive the key from the
// passphrase.
type cachingIdentity struct {
	age.Identity
	mu  sync.Mutex
	key []byte
}

// Unwrap implements age.Identity.
func (r *cachingIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.key == nil {
		key, err := r.Identity.Unwrap(stanzas)
		if err != nil {
			return nil, err
		}
		r.key = key
	}
	return bytes.Clone(r.key), nil
}

func (a *Archive) problem(text, hint string) error { return &Error{a.Path, text, hint} }

// The method damage converts a read error into an explanation for the user.
func (a *Archive) damage(err error) error {
	var other *age.NoIdentityMatchError
	switch {
	case errors.As(err, &other):
		return a.problem("can't be read with this passphrase", "check the keyboard layout; nothing was changed")
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return a.problem("is truncated", "")
	case errors.As(err, new(*os.PathError)):
		return err
	}
	return a.problem(fmt.Sprintf("is truncated or was modified: %v", err), "")
}

// verify reads the whole archive and checks its digests.
func (a *Archive) verify() error {
	if a.plain {
		return a.verifySnapshot()
	}
	t, stream, err := a.entries()
	if err != nil {
		return a.damage(err)
	}
	defer stream.Close()
	first, sums := true, bytes.Buffer{}
	for {
		entry, err := t.Next()
		if err != nil {
			return a.damage(err)
		}
		if first && (entry.Name != headerName || entry.Size > maxText) {
			return a.problem("is an archive, but not a kinstall backup", "")
		}
		if entry.Name == sumsName {
			said, err := io.ReadAll(io.LimitReader(t, maxText))
			if err != nil {
				return a.damage(err)
			}
			if !bytes.Equal(said, sums.Bytes()) {
				return a.problem("was modified: its files don't match the digests in the archive", "")
			}
			if _, err := t.Next(); !errors.Is(err, io.EOF) {
				return a.damage(cmp.Or(err, errors.New("it contains files that its digest list omits")))
			}
			if _, err := io.Copy(io.Discard, stream); err != nil { // read to the end, where gzip verifies its checksum
				return a.damage(err)
			}
			if a.SHA256 == "" {
				return a.problem("contains no etcd snapshot", "")
			}
			return nil
		}
		sum, fits := sha256.New(), true
		content := io.TeeReader(t, sum)
		var head []byte
		switch {
		case first:
			head, err = io.ReadAll(content)
		case entry.Name == snapshotName:
			fits, err = checked(content, entry.Size)
		case publicFiles[path.Base(entry.Name)] != "" && entry.Size <= maxText:
			(*a.public)[publicFiles[path.Base(entry.Name)]], err = io.ReadAll(content)
		default:
			_, err = io.Copy(io.Discard, content)
		}
		if err != nil {
			return a.damage(err)
		}
		digest := fmt.Sprintf("%x", sum.Sum(nil))
		fmt.Fprintf(&sums, "%s  %s\n", digest, entry.Name)
		switch {
		case first && json.Unmarshal(head, &a.Header) != nil:
			return a.problem("is an archive, but not a kinstall backup", "")
		case first && a.Format != format:
			return a.problem(fmt.Sprintf("has format %d, but this kinstall reads format %d", a.Format, format), "use the version of kinstall that wrote it")
		case !fits:
			return a.problem("contains a snapshot with a wrong checksum", "")
		case entry.Name == snapshotName:
			a.SHA256, a.Size = digest, entry.Size
		}
		first = false
	}
}

// verifySnapshot verifies a bare etcd snapshot. Such a file has no header, so the time and the
// revision are taken from the file name, if the name has the format that the hosts' backup.sh uses.
func (a *Archive) verifySnapshot() error {
	file, err := os.Open(a.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	a.Size = info.Size()
	sum := sha256.New()
	fits, err := checked(io.TeeReader(file, sum), a.Size)
	if err != nil {
		return err
	}
	if !fits {
		return a.problem("is an etcd database without a valid checksum: it was truncated, modified, or copied from a running member", "use a snapshot from `etcdctl snapshot save`; nothing was changed")
	}
	a.SHA256 = fmt.Sprintf("%x", sum.Sum(nil))
	date, revision, _ := strings.Cut(strings.TrimPrefix(filepath.Base(a.Path), "etcd-"), "-r")
	if taken, err := time.Parse("20060102T150405Z", date); err == nil {
		a.Taken = taken
		_, _ = fmt.Sscanf(revision, "%d.db", &a.Revision) // on error, the revision stays unknown
	}
	return nil
}

// The function checked reads a whole snapshot and verifies its trailing SHA-256 checksum.
func checked(snapshot io.Reader, size int64) (fits bool, err error) {
	sum := sha256.New()
	if _, err := io.CopyN(sum, snapshot, size-sha256.Size); err != nil {
		return false, err
	}
	last, err := io.ReadAll(snapshot)
	return bytes.Equal(last, sum.Sum(nil)), err
}

// The method entries opens the archive. It returns a tar reader and the underlying stream.
func (a *Archive) entries() (*tar.Reader, io.ReadCloser, error) {
	file, err := os.Open(a.Path)
	if err != nil {
		return nil, nil, err
	}
	content := io.Reader(file)
	if a.identity != nil {
		content, err = age.Decrypt(file, a.identity)
	}
	if err == nil {
		content, err = gzip.NewReader(content)
	}
	if err != nil {
		file.Close()
		return nil, nil, err
	}
	return tar.NewReader(content), stream{content, file}, nil
}

type stream struct {
	io.Reader
	io.Closer
}

// Snapshot opens the etcd snapshot in the backup for reading. Its length in bytes is a.Size.
func (a *Archive) Snapshot() (io.ReadCloser, error) {
	if a.plain {
		return os.Open(a.Path)
	}
	t, closer, err := a.entries()
	if err != nil {
		return nil, a.damage(err)
	}
	for {
		entry, err := t.Next()
		if err != nil {
			closer.Close()
			return nil, a.damage(err)
		}
		if entry.Name == snapshotName {
			return stream{t, closer}, nil
		}
	}
}

// Unpack extracts all files of the archive into a directory. The extracted files are readable only
// by their owner.
func (a *Archive) Unpack(dir string) error {
	if a.plain {
		return a.problem("is a plain etcd snapshot and contains no other files", "")
	}
	root, err := os.OpenRoot(dir) // keeps entry names from escaping dir
	if err != nil {
		return err
	}
	defer root.Close()
	t, stream, err := a.entries()
	if err != nil {
		return a.damage(err)
	}
	defer stream.Close()
	for {
		entry, err := t.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return a.damage(err)
		}
		name := filepath.FromSlash(entry.Name)
		if err := root.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return err
		}
		file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(file, t)
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
}
