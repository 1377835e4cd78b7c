package lab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestHostWithoutApt(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	install := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	install("ssh")
	err := checkPackageManager()
	if err == nil || strings.Contains(err.Error(), "ssh,") {
		t.Fatalf("without apt-get, and with ssh: %v", err)
	}
	for _, missing := range []string{"apt-get", "dpkg-deb", "debootstrap", "systemd-nspawn"} {
		if !strings.Contains(err.Error(), missing) {
			t.Errorf("%q does not name %s", err, missing)
		}
	}
	install("apt-get")
	if err := checkPackageManager(); err != nil {
		t.Errorf("apt-get can install the other packages: %v", err)
	}
}
