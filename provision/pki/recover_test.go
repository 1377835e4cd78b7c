package pki

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/resource"
)

// copyOf creates the encrypted copy of a pki directory that kinstall stores on a node. It returns
// the decrypted content of that copy.
func copyOf(t *testing.T, dir string, latest keyset.Record) (keyset.Record, map[string][]byte) {
	t.Helper()
	content, key, err := open(t, dir).Copy(resource.PKICopy{Latest: latest, Lock: []byte("lock")}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(content, []byte("PRIVATE KEY")) {
		t.Fatal("the copy is not encrypted")
	}
	record, files, err := OpenCopy(content, key)
	if err != nil {
		t.Fatal(err)
	}
	return record, files
}

// cloneOf copies a directory with the modes that git gives it.
func cloneOf(t *testing.T, dir string) string {
	t.Helper()
	clone := filepath.Join(t.TempDir(), "pki")
	if err := os.CopyFS(clone, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return clone
}

func rotateOnce(t *testing.T, s *Store, a resource.Authority) {
	t.Helper()
	if err := errors.Join(s.Advance(a), s.Save(a.Name)); err != nil {
		t.Fatal(err)
	}
}

func withPassphrase() Options {
	return Options{Encryption: &Encryption{Passphrase: func(bool) (string, error) { return "correct horse", nil }, workFactor: 2}}
}

func mustRecover(t *testing.T, dir string, options Options, record keyset.Record, files map[string][]byte, want ...string) Recovery {
	t.Helper()
	recovery, err := Recover(dir, options, record, files)
	if err != nil || !slices.Equal(recovery.Restored, want) {
		t.Fatalf("restored %v, want %v (%v)", recovery.Restored, want, err)
	}
	return recovery
}

func TestRecoverInTheMiddleOfARotation(t *testing.T) {
	current := filled(t, "etcd", "service-account")
	first, files := copyOf(t, current, keyset.Record{})
	colleague := filepath.Join(t.TempDir(), "pki")
	if r := mustRecover(t, colleague, withPassphrase(), first, files, "etcd", "service-account"); r.Replaced != "" {
		t.Errorf("an empty directory had files to replace: %s", r.Replaced)
	}
	s := open(t, current)
	rotateOnce(t, s, all[3])
	if err := s.CreateEncryptionKey("one", nil); err != nil {
		t.Fatal(err)
	}
	record, files := copyOf(t, current, first)

	r := mustRecover(t, colleague, withPassphrase(), record, files, "encryption-one", "service-account")
	if _, err := os.Stat(filepath.Join(r.Replaced, "service-account.key")); err != nil {
		t.Errorf("the replaced key was not kept: %v", err)
	}
	mustRecover(t, colleague, withPassphrase(), record, files)

	// Every secret is encrypted, so a clone can be opened regardless of its file modes.
	recovered, err := Open(cloneOf(t, colleague), withPassphrase())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(s.Keys(), recovered.Keys()); diff != "" {
		t.Errorf("keys (-current +recovered):\n%s", diff)
	}
	rotateOnce(t, s, all[3])
	rotateOnce(t, recovered, all[3])
	for _, part := range []resource.Part{resource.PartPrivateKey, resource.PartVRRPPassword} {
		if s.SHA256("service-account", part) != recovered.SHA256("service-account", part) {
			t.Errorf("after the next stage, the %s differs", part)
		}
	}
}

func TestRecoverKeepsWhatIsNewer(t *testing.T) {
	dir := filled(t, "etcd", "front-proxy")
	record, files := copyOf(t, dir, keyset.Record{})
	s := open(t, dir)
	rotateOnce(t, s, all[1])
	if err := os.WriteFile(filepath.Join(dir, "front-proxy-ca.key"), []byte("<<<<<<< HEAD\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRecover(t, dir, Options{}, record, files, "front-proxy")
	if diff := cmp.Diff(s.Keys(), open(t, dir).Keys()); diff != "" {
		t.Errorf("keys (-before +after):\n%s", diff)
	}
}

func TestRecoverMovesAnotherClusterAside(t *testing.T) {
	record, files := copyOf(t, filled(t, "etcd"), keyset.Record{})
	other := filled(t, "etcd", "front-proxy")
	if err := open(t, other).CreateEncryptionKey("theirs", nil); err != nil {
		t.Fatal(err)
	}
	before := open(t, other).Keys()
	r := mustRecover(t, other, Options{}, record, files, "etcd")
	if diff := cmp.Diff([]keyset.Set{record.Keys, before}, []keyset.Set{open(t, other).Keys(), open(t, r.Replaced).Keys()}); diff != "" {
		t.Errorf("the directory and its replaced files (-want +got):\n%s", diff)
	}
}

func TestRecoverLeavesAKeyWithItsSigner(t *testing.T) {
	record, files := copyOf(t, filled(t, "etcd"), keyset.Record{})
	dir, options := filepath.Join(t.TempDir(), "pki"), Options{Signers: map[string]Signer{"etcd": struct{ Signer }{}}}
	mustRecover(t, dir, options, record, files, "etcd")
	if _, err := os.Stat(filepath.Join(dir, "etcd-ca.key")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the key was written: %v", err)
	}
}

func TestRecoverRefuses(t *testing.T) {
	record, files := copyOf(t, filled(t, "etcd"), keyset.Record{})
	dir := filepath.Join(t.TempDir(), "pki")
	mustRecover(t, dir, withPassphrase(), record, files, "etcd")
	if _, err := Recover(dir, Options{}, record, files); !errors.Is(err, errNoIdentity) {
		t.Errorf("encrypted keys, and an inventory without encryption: %v", err)
	}
	const escapes = "step-../../outside"
	record.Keys[escapes], files[escapes+".key"] = keyset.Key{Digest: "1"}, []byte("text")
	if r, err := Recover(dir, withPassphrase(), record, files); err == nil {
		t.Errorf("a path was accepted as a name: %v", r.Restored)
	}
}

func TestPlaintextKeysInACloneAreRefused(t *testing.T) {
	if _, err := Open(cloneOf(t, filled(t, "etcd")), withPassphrase()); err == nil {
		t.Error("a key that others can read was accepted")
	}
}

// Each error about a damaged file advises `kinstall recover`, which must then bring back the same keys.
func TestRecoverRepairsEachDamagedFile(t *testing.T) {
	current := filled(t, "etcd", "service-account")
	s := open(t, current)
	rotateOnce(t, s, all[3])
	if err := s.CreateEncryptionKey("one", nil); err != nil {
		t.Fatal(err)
	}
	record, files := copyOf(t, current, keyset.Record{})
	for _, options := range []Options{{}, withPassphrase()} {
		for _, file := range []string{"etcd-ca.crt", "etcd-ca.key", "service-account.pub", "service-account.key", nextKeyPath("service-account.key"), "encryption-one.key"} {
			for _, size := range []int64{0, 41} {
				t.Run(fmt.Sprintf("%s has %d bytes, encryption %t", file, size, options.Encryption != nil), func(t *testing.T) {
					dir := filepath.Join(t.TempDir(), "pki")
					mustRecover(t, dir, options, record, files, "encryption-one", "etcd", "service-account")
					if err := os.Truncate(filepath.Join(dir, file), size); err != nil {
						t.Fatal(err)
					}
					damaged, err := Open(dir, options)
					if err == nil { // only a rotation needs the next key
						err = damaged.Advance(all[3])
					}
					if e, ok := errors.AsType[*FileError](err); !ok || !strings.Contains(e.Hint(), "kinstall recover") {
						t.Fatalf("no hint in %v", err)
					}
					if _, err := Recover(dir, options, record, files); err != nil {
						t.Fatal(err)
					}
					recovered, err := Open(dir, options)
					if err != nil {
						t.Fatal(err)
					}
					if diff := cmp.Diff(s.Keys(), recovered.Keys()); diff != "" {
						t.Errorf("keys (-current +recovered):\n%s", diff)
					}
				})
			}
		}
	}
}
