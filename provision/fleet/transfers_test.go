package fleet

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/kinstall/kinstall/provision/sshtest"
)

// writerFunc is a writer that discards its data and calls a function on each write.
type writerFunc func()

func (f writerFunc) Write(p []byte) (int, error) { f(); return len(p), nil }

func TestDownloadResumes(t *testing.T) {
	content, path := make([]byte, 17<<20), filepath.Join(t.TempDir(), "db")
	rand.Read(content)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, sftp := range []bool{true, false} {
		f := oneHost(t, Options{}, sshtest.Options{SFTP: sftp})
		m, err := f.Connect(t.Context(), "shaolin")
		if err != nil {
			t.Fatal(err)
		}
		first, size := m.SSH(), int64(len(content))
		var got bytes.Buffer
		err = m.download(t.Context(), path, size, io.MultiWriter(&got, writerFunc(func() {
			if got.Len() > 1<<20 {
				first.Close()
			}
		})))
		if err != nil || !bytes.Equal(got.Bytes(), content) || m.SSH() == first {
			t.Errorf("SFTP %t: %d bytes, %v", sftp, got.Len(), err)
		}
		for _, wrong := range []int64{size - 1, size + 1} {
			if err := m.download(t.Context(), path, wrong, io.Discard); err == nil {
				t.Errorf("SFTP %t: a file of %d bytes was accepted for %d", sftp, size, wrong)
			}
		}
	}
}
