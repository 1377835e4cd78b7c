package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The function database returns a fake etcd snapshot: a bbolt magic number, filler and a checksum.
func database(size int) []byte {
	content := bytes.Repeat([]byte("0123456789abcdef"), size/16)
	copy(content[16:], []byte{0xed, 0xda, 0x0c, 0xed})
	sum := sha256.Sum256(content)
	return append(content, sum[:]...)
}

var taken = time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)

func written(t *testing.T, passphrase string, snapshot []byte) []byte {
	t.Helper()
	dir := t.TempDir()
	key := filepath.Join(dir, "pki", "ca.key")
	err := os.Mkdir(filepath.Dir(key), 0o700)
	if err == nil {
		err = os.WriteFile(key, []byte("the key"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := write(&out, passphrase, 2, Header{Cluster: "wuxia", Taken: taken, Revision: 7}, bytes.NewReader(snapshot), int64(len(snapshot)), []File{{key, Name(dir, key)}}); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func open(t *testing.T, name string, content []byte, passphrase string) (*Archive, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return Open(path, func() (string, error) { return passphrase, nil })
}

func TestArchive(t *testing.T) {
	snapshot := database(200_000)
	for name, passphrase := range map[string]string{"encrypted": "sesame", "unencrypted": ""} {
		t.Run(name, func(t *testing.T) {
			content := written(t, passphrase, snapshot)
			if hidden := !bytes.Contains(content, []byte("age-encryption")); hidden != (passphrase == "") {
				t.Errorf("encrypted: %v", !hidden)
			}
			a, err := open(t, "backup", content, passphrase)
			if err != nil {
				t.Fatal(err)
			}
			if a.Cluster != "wuxia" || !a.Taken.Equal(taken) || a.Revision != 7 || a.Size != int64(len(snapshot)) {
				t.Errorf("%+v", a)
			}
			r, err := a.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, snapshot) {
				t.Errorf("the snapshot came back with %d bytes, %v", len(got), err)
			}
		})
	}
}

func TestSnapshotAlone(t *testing.T) {
	a, err := open(t, "etcd-20270102T030405Z-r41.db", database(64_000), "")
	if err != nil || !a.Taken.Equal(taken) || a.Revision != 41 {
		t.Errorf("%+v, %v", a, err)
	}
	if a, err := open(t, "any.db", database(64_000), ""); err != nil || !a.Taken.IsZero() || a.Revision != 0 {
		t.Errorf("%+v, %v", a, err)
	}
}

func TestRefused(t *testing.T) {
	snapshot := database(200_000)
	whole, clear := written(t, "sesame", snapshot), written(t, "", snapshot)
	altered := func(content []byte, at int) []byte {
		other := bytes.Clone(content)
		other[at] ^= 1
		return other
	}
	archived := func(names ...string) []byte {
		var out bytes.Buffer
		compressed := gzip.NewWriter(&out)
		w := tar.NewWriter(compressed)
		for _, name := range names {
			_ = w.WriteHeader(&tar.Header{Name: name, Size: 2, Mode: 0o600})
			_, _ = w.Write([]byte("{}"))
		}
		if err := errors.Join(w.Close(), compressed.Close()); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	for _, test := range []struct {
		name, passphrase string
		content          []byte
		says             string
	}{
		{"empty", "", nil, "is neither a backup nor an etcd snapshot"},
		{"text", "", []byte("cluster \"wuxia\" {}\n"), "is neither a backup nor an etcd snapshot"},
		{"wrong passphrase", "other", whole, "can't be read with this passphrase"},
		{"no passphrase", "", whole, "can't be read without a passphrase"},
		{"truncated", "sesame", whole[:len(whole)/2], "is truncated or was modified: "},
		{"altered", "sesame", altered(whole, len(whole)-100), "is truncated or was modified: "},
		{"truncated, unencrypted", "", clear[:len(clear)/2], "is truncated"},
		{"last byte missing", "", clear[:len(clear)-1], "is truncated"},
		{"altered, unencrypted", "", altered(clear, len(clear)-5), "is truncated or was modified: "},
		{"another archive", "", archived("holidays.jpg"), "is an archive, but not a kinstall backup"},
		{"another format", "", archived("backup.json"), "has format 0, but this kinstall reads format 1"},
		{"bad snapshot", "", written(t, "", altered(snapshot, 5000)), "contains a snapshot with a wrong checksum"},
		{"truncated snapshot", "", snapshot[:100_000], "is an etcd database without a valid checksum"},
		{"altered snapshot", "", altered(snapshot, 5000), "is an etcd database without a valid checksum"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := open(t, "file", test.content, test.passphrase)
			var refusal *Error
			if !errors.As(err, &refusal) || !strings.HasPrefix(refusal.Problem, test.says) || refusal.Hint() == "" {
				t.Errorf("%v, want %s", err, test.says)
				// Require an exact match, because another message also starts with "is truncated".
			} else if test.says == "is truncated" && refusal.Problem != test.says {
				t.Errorf("%v, want exactly %s", err, test.says)
			}
		})
	}
}
