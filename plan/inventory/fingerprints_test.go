package inventory

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const fingerprinted = `cluster "site" {
  version = "1.36.3"
}
ssh {
  user     = "LOCAL"
  key_file = "~/.ssh/LOCAL"
}
artifacts {
  source = "/mirror/LOCAL"
  images = { "example.com/app:1" = "LOCAL.tar" }
}
pki {
  dir = "LOCAL"
}
audit {
  policy_file = "LOCAL.yaml"
}
runtime "containerd" {
  settings = { registry = { auth = "SECRET", endpoint = "https://user:SECRET@example.com" } }
  registry "example.com" {
    username      = "SECRET"
    password_file = "LOCAL"
  }
}
etcd {
  args = { auth-token = "SECRET" }
}
backup {
  after = "upload SECRET"
}
addon "db" {
  chart        = "LOCAL.tgz"
  manifests    = ["LOCAL.yaml"]
  values_files = ["LOCAL.yaml"]
  values       = { pin = "SECRET" }
}
step "login" {
  files  = { "/etc/login" = "LOCAL" }
  run    = "login SECRET"
  unless = "check SECRET"
}
kubelet {
  settings = { maxPods = 100 }
}
host "one" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
  labels  = { zone = "north" }
  kubelet {
    settings = { maxPods = 50 }
  }
}
`

func fingerprintsOf(t *testing.T, dir, text string) map[string]string {
	t.Helper()
	inv, _, diags := Load(dir+"/site.hcl", Options{HomeDir: dir, ReadFile: func(path string) ([]byte, error) {
		if path != dir+"/site.hcl" {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return Fingerprints(inv, nil)
}

// The fingerprints stay equal when a secret changes, which also proves that they contain no digest
// of a secret.
func TestFingerprintsIgnoreSecretsAndTheWorkstation(t *testing.T) {
	anna := fingerprintsOf(t, "/home/anna", strings.NewReplacer("LOCAL", "anna", "SECRET", "first").Replace(fingerprinted))
	ci := fingerprintsOf(t, "/builds/7", "# A comment.\n"+strings.NewReplacer("LOCAL", "runner", "SECRET", "second", " = ", "=").Replace(fingerprinted))
	if diff := cmp.Diff(anna, ci); diff != "" {
		t.Errorf("(-anna +ci):\n%s", diff)
	}
	for setting, want := range map[string]string{
		"cluster.version": `"1.36.3"`, "runtime": `"containerd"`, "kubelet.settings.maxPods": "100", `addon "db"`: Present, "audit.policy_file": Present,
		`host "one".labels.zone`: `"north"`, `host "one".kubelet.settings.maxPods`: "50", `host "one".runtime.version`: "", "encryption": "",
		"etcd.direct": "", "dns.per_node": "", // a new setting must not look like an edit
	} {
		if anna[setting] != want {
			t.Errorf("%s is %q, want %q", setting, anna[setting], want)
		}
	}
}
