package pipeline

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/saved"
)

func TestStatusNeedsNoSecretsOrDownloads(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", t.TempDir())
	if err := os.WriteFile("i.hcl", []byte(`
variable "token" { sensitive = true }
cluster "a" { version = "1.37.3" }
artifacts { source = "." }
host "a" {
  address = "10.0.0.1"
  roles   = ["etcd", "control-plane", "worker"]
}
runtime "containerd" {
  registry "example.com" {
    username      = "a"
    password_file = "password"
  }
}
authentication { config_file = "authentication.yaml" }
admission { config_file = "admission.yaml" }
addon "m" { manifests = ["m.yaml"] }
addon "c" {
  chart  = "c"
  after  = ["m"]
  values = { token = var.token }
}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	l := Real().Read(Request{File: "i.hcl", Partial: true, Options: saved.Options{VarFiles: []string{"a.json", "b.hcl"}}}, nil, time.Now())
	if l.Diags.HasErrors() {
		t.Fatal(l.Diags.Errs())
	}
	p, diags, err := prepareStatus(t.Context(), l.Inventory, l.Lock, nil)
	if err != nil || diags.HasErrors() {
		t.Fatal(err, diags.Errs())
	}
	want := []string{"admission.yaml", "authentication.yaml", "i.lock.hcl", "password", "some variables", "the add-on c", "the add-on m", "the digests of some downloads"}
	if diff := cmp.Diff(want, slices.Sorted(slices.Values(append(l.Unread, p.Unread...)))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
