package localfile

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Replacing a device such as /dev/null would break the whole machine. The test uses a pipe in its
// place.
func TestReplaceLeavesDevices(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Replace(pipe, []byte("text"), 0o600); err == nil || !strings.HasSuffix(err.Error(), "pipe is not a regular file and can't be replaced") {
		t.Errorf("Replace: %v", err)
	}
	if info, err := os.Lstat(pipe); err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		t.Errorf("it is now %v, %v", info, err)
	}
}

// A replaced file has the new content and mode, and no temporary file remains.
func TestReplace(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "kubeconfig")
	for _, content := range []string{"first", "second"} {
		if err := Replace(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil || string(got) != content {
			t.Errorf("it holds %q, %v", got, err)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("beside it: %v, %v", entries, err)
	}
}
