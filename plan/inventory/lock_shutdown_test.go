package inventory

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLockKeepsGracefulShutdown(t *testing.T) {
	source, err := os.ReadFile("../../inventories/three-masters.hcl")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "lab.hcl")
	for _, want := range []bool{false, true} {
		for file, content := range map[string][]byte{path: source, LockPath(path): FormatLock(Lock{GracefulShutdown: want})} {
			if err := os.WriteFile(file, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, lock, diags := Load(path, Options{}); diags.HasErrors() || lock.GracefulShutdown != want {
			t.Errorf("want %t: %+v, %v", want, lock, diags)
		}
	}
}
