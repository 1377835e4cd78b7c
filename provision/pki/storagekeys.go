package pki

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
)

// The keys for encryption at rest are stored next to the CAs as encryption-NAME.key, in base64 and
// optionally encrypted with age. They are never deleted, because an etcd backup is useless without
// its keys.
const (
	storageKeyPrefix = "encryption-"
	storageKeySuffix = ".key"
	storageKeyLength = 32 // in bytes; both supported encryption providers accept this length
)

// storageKey is a key for encryption at rest.
type storageKey struct {
	text      []byte // the file's plaintext content
	secret    []byte
	encrypted bool
}

func (s *Store) storageKeyPath(name string) string {
	return filepath.Join(s.dir, storageKeyPrefix+name+storageKeySuffix)
}

// readStorageKeys reads all keys for encryption at rest.
func (s *Store) readStorageKeys() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fileError(s.dir, "list", err)
	}
	var found []error
	for _, e := range entries {
		rest, ours := strings.CutPrefix(e.Name(), storageKeyPrefix)
		name, key := strings.CutSuffix(rest, storageKeySuffix)
		if !ours || !key || name == "" {
			continue
		}
		read, err := s.readStorageKey(s.storageKeyPath(name))
		if err != nil {
			found = append(found, err)
			continue
		}
		s.storage[name] = read
	}
	return errors.Join(found...)
}

func (s *Store) readStorageKey(path string) (*storageKey, error) {
	content, err := readFile(path, true)
	if err != nil {
		return nil, err
	}
	key := &storageKey{}
	if key.text, key.encrypted, err = s.decrypted(path, content); err != nil {
		return nil, err
	}
	if key.secret, err = resource.ParseStorageSecret(key.text); err != nil {
		return nil, &FileError{Path: path, Err: fmt.Errorf("line 1 %w", err), hint: recoverHint}
	}
	if len(key.secret) == 0 {
		return nil, &FileError{Path: path, Err: errors.New("is empty"), hint: recoverHint}
	}
	return key, nil
}

// EncryptionKeys describes the keys for encryption at rest, without their secrets.
func (s *Store) EncryptionKeys() map[string]resource.EncryptionKeyFile {
	s.mu.RLock()
	defer s.mu.RUnlock()
	known := map[string]resource.EncryptionKeyFile{}
	for name, key := range s.storage {
		known[name] = resource.EncryptionKeyFile{Fingerprint: resource.Fingerprint(key.secret), Length: len(key.secret), Encrypted: key.encrypted}
	}
	return known
}

// EncryptionKey returns the secret of the named key for encryption at rest. Send the secret only to
// control-plane nodes, over SSH.
func (s *Store) EncryptionKey(name string) ([]byte, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	key := s.storage[name]
	if key == nil {
		return nil, &FileError{Path: s.storageKeyPath(name), Err: fmt.Errorf("open: %w", fs.ErrNotExist), hint: recoverHint}
	}
	return bytes.Clone(key.secret), nil
}

// CreateEncryptionKey writes a new key for encryption at rest, with the given secret. If the secret
// is nil, it generates a random secret.
func (s *Store) CreateEncryptionKey(name string, given []byte) error {
	wrap := func(err error) error { return fmt.Errorf("create encryption key %q: %w", name, err) }
	secret := bytes.Clone(given)
	if secret == nil {
		secret = make([]byte, storageKeyLength)
		_, _ = rand.Read(secret) // never fails
	}
	key := &storageKey{secret: secret, text: []byte(base64.StdEncoding.EncodeToString(secret) + "\n"), encrypted: s.options.Encryption != nil}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.storage[name] != nil {
		return wrap(fs.ErrExist)
	}
	if err := s.placeSecret(key.text, s.storageKeyPath(name)); err != nil {
		return wrap(err)
	}
	s.storage[name] = key
	return nil
}

// placeSecret writes content to a new private file, and encrypts it if encryption is configured.
// The caller must hold s.mu.
func (s *Store) placeSecret(content []byte, path string) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return fileError(s.dir, "make pki directory", err)
	}
	unlock, err := lock(s.dir, true)
	if err != nil {
		return err
	}
	defer unlock()
	text, err := s.sealed(content)
	if err != nil {
		return err
	}
	return s.writeNew(text, 0o600, path)
}

// EncryptEncryptionKey encrypts the file of a key for encryption at rest with age, as Encrypt does
// for CA keys.
func (s *Store) EncryptEncryptionKey(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := s.storage[name]
	if key == nil {
		return fmt.Errorf("encrypt the encryption key %q: there is none in %s: %w", name, s.dir, fs.ErrNotExist)
	}
	return s.encryptOnce(s.storageKeyPath(name), key.text, &key.encrypted)
}
