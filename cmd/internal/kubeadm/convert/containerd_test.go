package convert

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/kinstall/kinstall/e2e/components"
)

var update = flag.Bool("update", false, "rewrite containerd-defaults.toml")

func TestUpstreamDefaultsAreCurrent(t *testing.T) {
	cache, _ := components.DefaultCacheDir()
	archives, _ := filepath.Glob(filepath.Join(cache, "mirror/github.com/containerd/containerd/releases/download/v"+components.Default().Containerd+"/*-amd64.tar.gz"))
	if len(archives) == 0 || os.Getuid() != 0 { // the defaults include the user's ID
		t.Skip("needs containerd in the lab's mirror")
	}
	defaults, err := exec.Command("sh", "-ec", `tar -C "$1" -xzf "$2" bin/containerd; "$1/bin/containerd" config default`, "sh", t.TempDir(), archives[0]).Output()
	if err == nil && *update {
		err = os.WriteFile("containerd-defaults.toml", defaults, 0o644)
	} else if err == nil && !bytes.Equal(defaults, upstreamDefaults) {
		t.Error("containerd's defaults have changed; run this test with -update")
	}
	if err != nil {
		t.Fatal(err)
	}
}
