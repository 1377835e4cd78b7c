// Package archive writes and reads backups of clusters: a snapshot of etcd together with
// the files of the operator's machine without which it can't be put back.
//
// An archive is a tar file, compressed with gzip and, unless its passphrase is "",
// encrypted with age (https://age-encryption.org/v1), so that other tools open it, too:
//
//	age --decrypt lab.backup | tar -xz
//
// It begins with a Header and ends with SHA256SUMS, which has the digest of every other
// file. Snapshots as etcd's own tools and hosts keep them are read as well.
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

// Header says what an archive is of.
type Header struct {
	Format      int       `json:"kinstall_backup"` // 1
	Cluster     string    `json:"cluster"`
	Taken       time.Time `json:"taken"`
	Revision    int64     `json:"revision"`
	EtcdVersion string    `json:"etcd_version"`
	// Seen is a revision that clients may have met since, 0 if none is known: whoever
	// restores it goes on higher than that.
	Seen int64 `json:"seen,omitempty"`
}

// The names of what each archive has.
const (
	headerName   = "backup.json"
	snapshotName = "etcd.db"
	sumsName     = "SHA256SUMS"
)

const format = 1

// maxText bounds the header and the digests, in bytes.
const maxText = 1 << 20

// File is one of the operator's machine: where it lies, and what it is called in the
// archive.
type File struct{ Path, Name string }

// Name is what a file is called in an archive: by its path from the inventory's
// directory, or by the whole of it where it lies elsewhere.
func Name(dir, path string) string {
	if rel, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(rel) {
		return "inventory/" + filepath.ToSlash(rel)
	}
	return "elsewhere" + filepath.ToSlash(path)
}

// Write writes an archive. The snapshot has size bytes.
func Write(w io.Writer, passphrase string, h Header, snapshot io.Reader, size int64, files []File) error {
	return write(w, passphrase, 0, h, snapshot, size, files)
}

// write stretches the passphrase as hard as workFactor says; 0: as age does.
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

// Error says why a file can't be restored from.
type Error struct {
	Path, Problem, hint string
}

func (e *Error) Error() string { return e.Path + " " + e.Problem }

// Hint says what the user can do about it.
func (e *Error) Hint() string { return cmp.Or(e.hint, "take another backup; nothing was changed") }

// Archive is a backup that was read to its end, and whose digests hold.
type Archive struct {
	Path string
	Header
	SHA256 string // of the snapshot, checksum included
	Size   int64  // in bytes

	plain    bool // it is a snapshot and nothing else
	identity age.Identity
	public   map[string][]byte // CA certificates and the public service account key, by name
}

// Open reads a file and judges all of it. The passphrase is asked for when the file is
// encrypted. What is wrong with the file is an *Error.
func Open(path string, passphrase func() (string, error)) (*Archive, error) {
	a := &Archive{Path: path, public: map[string][]byte{}}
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
		a.identity = &remembering{Identity: identity}
	case bytes.HasPrefix(start, []byte{0x1f, 0x8b}):
	case len(start) >= 20 && bytes.Equal(start[16:20], []byte{0xed, 0xda, 0x0c, 0xed}): // bbolt's magic number
		a.plain = true
	default:
		return nil, a.problem("is neither a backup nor a snapshot of etcd", "`kinstall backup` makes one; members of etcd keep theirs in the directory that the block backup names")
	}
	return a, a.verify()
}

// remembering stretches a passphrase once, which takes a second and 256 MB: the archive
// is read again for each host.
type remembering struct {
	age.Identity
	mu  sync.Mutex
	key []byte
}

// Unwrap implements age.Identity.
func (r *remembering) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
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

// damage says what an error in the middle of an archive means.
func (a *Archive) damage(err error) error {
	var other *age.NoIdentityMatchError
	switch {
	case errors.As(err, &other):
		return a.problem("can't be read with this passphrase", "mind the keyboard's layout; nothing was changed")
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return a.problem("is not whole: it ends too early", "")
	case errors.As(err, new(*os.PathError)):
		return err
	}
	return a.problem(fmt.Sprintf("is not as it was written, but cut off or altered: %v", err), "")
}

// verify reads all of it.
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
			return a.problem("is an archive, but no backup of kinstall's", "")
		}
		if entry.Name == sumsName {
			said, err := io.ReadAll(io.LimitReader(t, maxText))
			if err != nil {
				return a.damage(err)
			}
			if !bytes.Equal(said, sums.Bytes()) {
				return a.problem("is not as it was written, but altered: its files don't have the digests that it names", "")
			}
			if _, err := t.Next(); !errors.Is(err, io.EOF) {
				return a.damage(cmp.Or(err, errors.New("there is more than it names")))
			}
			if _, err := io.Copy(io.Discard, stream); err != nil { // checksums come last
				return a.damage(err)
			}
			if a.SHA256 == "" {
				return a.problem("has no snapshot of etcd", "")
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
			a.public[publicFiles[path.Base(entry.Name)]], err = io.ReadAll(content)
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
			return a.problem("is an archive, but no backup of kinstall's", "")
		case first && a.Format != format:
			return a.problem(fmt.Sprintf("has the format %d, and this kinstall reads %d", a.Format, format), "use the version of kinstall that wrote it")
		case !fits:
			return a.problem("holds a snapshot that does not have its own checksum", "")
		case entry.Name == snapshotName:
			a.SHA256, a.Size = digest, entry.Size
		}
		first = false
	}
}

// verifySnapshot judges one that stands alone. Its name may say when it was taken, and at
// which revision, as backup.sh names it.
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
		return a.problem("is a database of etcd's that does not end with its checksum: it was cut off or altered, or copied from a running member", "take one that `etcdctl snapshot save` has made; nothing was changed")
	}
	a.SHA256 = fmt.Sprintf("%x", sum.Sum(nil))
	date, revision, _ := strings.Cut(strings.TrimPrefix(filepath.Base(a.Path), "etcd-"), "-r")
	if taken, err := time.Parse("20060102T150405Z", date); err == nil {
		a.Taken = taken
		_, _ = fmt.Sscanf(revision, "%d.db", &a.Revision) // else it is not known
	}
	return nil
}

// checked reads a snapshot to its end, and holds it against the SHA-256 that it ends with.
func checked(snapshot io.Reader, size int64) (fits bool, err error) {
	sum := sha256.New()
	if _, err := io.CopyN(sum, snapshot, size-sha256.Size); err != nil {
		return false, err
	}
	last, err := io.ReadAll(snapshot)
	return bytes.Equal(last, sum.Sum(nil)), err
}

// entries begins to read an archive, and returns what its files are read from.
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

// Snapshot returns the snapshot, of Size bytes.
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

// Unpack writes all files into a directory, readable by nobody else.
func (a *Archive) Unpack(dir string) error {
	if a.plain {
		return a.problem("is a snapshot of etcd alone, without other files", "")
	}
	root, err := os.OpenRoot(dir) // whatever an archive's names say, nothing is written elsewhere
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
