package pki

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
)

// A step's shared secret is created once, is private, and can be read back.
func TestShared(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pki")
	s := open(t, dir)
	registry := resource.Authority{Name: resource.SharedPrefix + "registry", Shared: true}
	if s.Exists(registry.Name) || s.SHA256(registry.Name, resource.PartShared) != "" {
		t.Error("it is there before it was made")
	}
	if err := s.Create(registry); err != nil {
		t.Fatal(err)
	}
	secret, err := s.Bytes(registry.Name, resource.PartShared)
	if err != nil || !regexp.MustCompile(`^[0-9a-f]{64}$`).Match(secret) {
		t.Fatalf("%q, %v", secret, err)
	}
	if info, err := os.Stat(filepath.Join(dir, "step-registry.key")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("its file: %v, %v", info, err)
	}
	again := open(t, dir)
	if found, err := again.Bytes(registry.Name, resource.PartShared); err != nil || string(found) != string(secret) {
		t.Errorf("%q became %q, %v", secret, found, err)
	}
	if err := again.Create(registry); !errors.Is(err, fs.ErrExist) {
		t.Errorf("made twice: %v", err)
	}
	other := resource.Authority{Name: resource.SharedPrefix + "queue", Shared: true}
	if err := again.Create(other); err != nil {
		t.Fatal(err)
	}
	if again.SHA256(other.Name, resource.PartShared) == again.SHA256(registry.Name, resource.PartShared) {
		t.Error("two steps have one secret")
	}
	// The secret is encrypted if the CA keys are encrypted, and can be read back.
	options := Options{Encryption: &Encryption{workFactor: 4, Passphrase: func(bool) (string, error) { return "correct horse", nil }}}
	encrypting, err := Open(dir, options)
	if err != nil {
		t.Fatal(err)
	}
	if err := encrypting.Encrypt(registry.Name); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(filepath.Join(dir, "step-registry.key")); err != nil || !isEncrypted(content) {
		t.Errorf("its file holds %q, %v", content, err)
	}
	if encrypting, err = Open(dir, options); err != nil {
		t.Fatal(err)
	}
	if found, err := encrypting.Bytes(registry.Name, resource.PartShared); err != nil || string(found) != string(secret) || !encrypting.Encrypted(registry.Name) {
		t.Errorf("%q became %q, %v", secret, found, err)
	}
}
