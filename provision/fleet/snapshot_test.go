package fleet

import (
	"bytes"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/provision/sshtest"
)

// If an etcd member does not answer, its database is read from disk. The result ends with a
// checksum, like any snapshot.
func TestDatabaseIsReadFromDisk(t *testing.T) {
	bin := t.TempDir()
	f := oneHost(t, Options{}, sshtest.Options{Env: []string{"PATH=" + bin + ":/usr/local/bin:" + os.Getenv("PATH")}})
	f.Inventory.Etcd.DataDir = t.TempDir()
	path := f.memberDirectory() + "/snap/db"
	content := bytes.Repeat([]byte("etcd"), 8<<20/3) // more than one block of the stream
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	etcdutl := "#!/bin/sh\n" + `if [ "$1" = version ]; then echo "etcdutl version: 3.6.16"; else printf '"Hash" : 1\n"Revision" : 41\n'; fi`
	if err := os.WriteFile(filepath.Join(bin, "etcdutl"), []byte(etcdutl), 0o755); err != nil {
		t.Fatal(err)
	}
	s, err := f.database(t.Context(), "shaolin", f.memberDirectory())
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(s)
	sum := sha256.Sum256(content)
	if err != nil || !bytes.Equal(got, append(bytes.Clone(content), sum[:]...)) || s.Size != int64(len(got)) || s.Revision != 41 || s.Version != "3.6.16" {
		t.Errorf("%d bytes, %v, %+v", len(got), err, s)
	}

	// Reading fails if the file changes in the meantime.
	if s, err = f.database(t.Context(), "shaolin", f.memberDirectory()); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(s, make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	content[0] = 'E'
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(s); err == nil || !strings.Contains(err.Error(), "changed while it was being read") {
		t.Errorf("%v", err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := f.database(t.Context(), "shaolin", f.memberDirectory()); err == nil || !strings.Contains(err.Error(), "has no readable etcd data") {
		t.Errorf("%v", err)
	}
}
