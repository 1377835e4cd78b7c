package inventory

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// writeClusters writes a base, and the inventory of a cluster that links to it.
func writeClusters(t *testing.T, base, own string) (path string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for file, content := range map[string]string{"base/common.hcl": base, "base/.#common.hcl": "an editor's lock", "base/README.md": "#", "prod/inventory.hcl": own} {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../base", "prod/inventory.d"); err != nil {
		t.Fatal(err)
	}
	return "prod/inventory.hcl"
}

const sharedBase = `locals { version = "1.37.3" }
variable "keep" { default = 5 }
backup {
  every = "6h"
  keep  = var.keep
}
host "cp" {
  roles = ["etcd", "control-plane"]
  ssh { user = "debian" }
}
`

const ownPart = `cluster "prod" { version = local.version }
variable "keep" { default = 9 }
host "cp" {
  address = "10.0.0.1"
  ssh { port = 2222 }
}
backup { every = "1h" }
`

func TestSeveralFiles(t *testing.T) {
	inv, _, diags := Load(writeClusters(t, sharedBase, ownPart), Options{HomeDir: "/home/me"})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	ssh := inv.Hosts[0].SSH
	got := []any{len(inv.Hosts), inv.Cluster.Version, inv.Backup.Every.Hours(), inv.Backup.Keep, ssh.User, ssh.Port, filepath.Base(filepath.Dir(inv.PKI.Dir))}
	if diff := cmp.Diff([]any{1, "1.37.3", 1.0, 9, "debian", 2222, "prod"}, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestErrorsInSeveralFiles(t *testing.T) {
	for _, c := range []struct{ name, base, own, want string }{
		{"one in each file", strings.Replace(sharedBase, `"debian"`, `"a b"`, 1), strings.Replace(ownPart, "2222", "0", 1), "prod/inventory.hcl:5 prod/inventory.d/common.hcl:9"},
		{"syntax", "\n}", "}", "prod/inventory.hcl:1 prod/inventory.d/common.hcl:2"},
		{"a block twice in one file", sharedBase, ownPart + "backup {}\n", "prod/inventory.hcl:8"},
		{"two kinds of network", sharedBase + `network "routes" {}`, ownPart + `network "flannel" {}`, "prod/inventory.hcl:8"},
	} {
		_, _, diags := Load(writeClusters(t, c.base, c.own), Options{HomeDir: "/home/me"})
		var places []string
		for _, d := range diags {
			places = append(places, d.Subject.String()[:strings.Index(d.Subject.String(), ",")])
		}
		if got := strings.Join(places, " "); got != c.want {
			t.Errorf("%s: errors at %s, want %s: %v", c.name, got, c.want, diags)
		}
	}
}
