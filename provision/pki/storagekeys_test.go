package pki

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
)

// Keys for encryption at rest are created once, have mode 0600, and are read back unchanged.
func TestStorageKeys(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pki")
	s := open(t, dir)
	if err := s.CreateEncryptionKey("2026-11", nil); err != nil {
		t.Fatal(err)
	}
	if err := s.CreateEncryptionKey("given", []byte("0123456789abcdef")); err != nil {
		t.Fatal(err)
	}
	if err := s.CreateEncryptionKey("given", nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a key was made in the place of another one: %v", err)
	}
	secret, err := s.EncryptionKey("2026-11")
	if err != nil || len(secret) != 32 {
		t.Fatalf("%d bytes, %v", len(secret), err)
	}
	again := open(t, dir)
	for name, found := range again.EncryptionKeys() {
		if found != s.EncryptionKeys()[name] || found.Encrypted {
			t.Errorf("%s is read as %+v", name, found)
		}
	}
	if got, err := again.EncryptionKey("2026-11"); err != nil || string(got) != string(secret) || again.EncryptionKeys()["2026-11"].Fingerprint != resource.Fingerprint(secret) {
		t.Errorf("another key is read (%v)", err)
	}
	if err := again.CreateEncryptionKey("2026-11", nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a key was made in the place of another one: %v", err)
	}
	for name, text := range tree(t, dir) {
		if strings.HasPrefix(name, storageKeyPrefix) && text[:4] != "0600" {
			t.Errorf("%s has mode %s", name, text[:4])
		}
	}
	_, err = s.EncryptionKey("none")
	var file *FileError
	if !errors.As(err, &file) || !errors.Is(err, fs.ErrNotExist) || file.Hint() == "" {
		t.Errorf("a key that is not there: %v", err)
	}
	if shown := fmt.Sprintf("%v %+v %#v", s, s, s); strings.Contains(shown, base64.StdEncoding.EncodeToString(secret)) {
		t.Error("a store shows its keys")
	}
}

// The files of the keys for encryption at rest are encrypted with age, like CA keys.
func TestStorageKeysEncrypted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pki")
	if err := open(t, dir).CreateEncryptionKey("old", nil); err != nil {
		t.Fatal(err)
	}
	options := recipient(t)
	s, err := Open(dir, options)
	if err != nil {
		t.Fatal(err)
	}
	plain, _ := s.EncryptionKey("old")
	if err := errors.Join(s.EncryptEncryptionKey("old"), s.CreateEncryptionKey("new", nil)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"old", "new"} {
		text, err := os.ReadFile(filepath.Join(dir, storageKeyPrefix+name+storageKeySuffix))
		if err != nil || !isEncrypted(text) || !s.EncryptionKeys()[name].Encrypted {
			t.Errorf("%s is not encrypted (%v)", name, err)
		}
	}
	again, err := Open(dir, options)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := again.EncryptionKey("old"); err != nil || string(got) != string(plain) {
		t.Errorf("another key is read: %v", err)
	}
	if _, err := Open(dir, Options{}); err == nil || !strings.Contains(err.Error(), "encryption-new.key") {
		t.Errorf("without a way to read them: %v", err)
	}
}

// An invalid key file is reported by name, without its content.
func TestStorageKeysDamaged(t *testing.T) {
	for name, text := range map[string]string{"no base64": "hush!", "two lines": "aHVzaA==\naHVzaA==\n"} {
		t.Run(name, func(t *testing.T) {
			dir := filled(t)
			path := filepath.Join(dir, "encryption-x.key")
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := Open(dir, Options{})
			if err == nil || !strings.Contains(err.Error(), path+": line 1") || strings.Contains(err.Error(), "hush") || strings.Contains(err.Error(), "aHV") {
				t.Errorf("%v", err)
			}
		})
	}
	dir := filled(t)
	if err := os.WriteFile(filepath.Join(dir, "encryption-x.key"), []byte("aHVzaA==\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, Options{}); err == nil {
		t.Error("a key that others can read is taken")
	}
}
